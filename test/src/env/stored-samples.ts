// Puts a sample of stored data on a simulated disk, and reads it with each reader of the program.

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readSerialMarkingSelfOffline } from '../../../src/cluster/peers.ts';
import { readMemory } from '../../../src/drbd/memory.ts';
import { queryCopyList } from '../../../src/drbd/store.ts';
import { readOriginalUsermodeHelper } from '../../../src/drbd/usermode-helper.ts';
import type { Env } from '../../../src/env/env.ts';
import * as paths from '../../../src/env/paths.ts';
import { repairNode } from '../../../src/incidents/node-hook.ts';
import { FaultReportStore } from '../../../src/incidents/report-store.ts';
import { readQueueDrainRecord } from '../../../src/master/queue-drain.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { readFenceDeviceBans } from '../../../src/pacemaker/fence-device-bans.ts';
import { readFencingDelayRecords } from '../../../src/pacemaker/fencing-delays.ts';
import { readBootIdsBeforePowerCycle } from '../../../src/pacemaker/power-cycles.ts';
import { readOfflineCauseRecords, readPowerCutRecords } from '../../../src/pacemaker/return-records.ts';
import { readAdminOverrides } from '../../../src/permissions/stored-overrides.ts';
import { readRepairTagState } from '../../../src/repair/tags.ts';
import { readLogbook } from '../../../src/report/logbook.ts';
import { parseConfigFile } from '../../../src/setup/config-file.ts';
import { readEntriesSince } from '../../../src/state/event-log.ts';
import { listTagsObsoleteOnReturnToNode } from '../../../src/state/former-node-tags.ts';
import { readIncidentTags } from '../../../src/state/incident-tags.ts';
import { isInMaintenance } from '../../../src/state/maintenance-tags.ts';
import { readSetupRecord } from '../../../src/state/setup-record.ts';
import { readShunEntries } from '../../../src/state/shunned-nodes.ts';
import { makeDisk } from '../../simulator/world/disk.ts';

export const SAMPLES_DIR = join(import.meta.dirname, '../../fixtures/stored');

/** Returns a host whose state directory has the files of a sample, and whose Pacemaker has the sample's CIB. */
export function loadSample(base: Env, sample: string) {
  const folder = join(SAMPLES_DIR, sample);
  const text = (name: string) =>
    existsSync(join(folder, name)) ? readFileSync(join(folder, name), 'utf8') : '';

  const files = makeDisk(() => 0);
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    if (name !== 'node-repairs') files.put(`${paths.OWN_STATE_DIR}/${name}`, text(name));
  }
  files.put(CIB_FILE, `<cib>${text('cib-configuration.xml')}</cib>`);
  files.put(paths.DRBD_HELPER_PATH, text('ha-drbd-helper'));

  const run: Env['run'] = async () => {
    const stdout = /<crm_config>.*<\/crm_config>/s.exec(files.read(CIB_FILE).value ?? '')?.[0] ?? '';
    return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: 0 };
  };
  const clock = { ...base.clock, now: () => 1_799_117_800_000 };
  return { env: { ...base, files, run, clock }, text };
}

/** Returns the tags in the output of `gnt-cluster search-tags`, by the path of their object. */
export function parseTagList(text: string): ReadonlyMap<string, readonly string[]> {
  const rows = [...text.matchAll(/^(\S+) (\S+)$/gm)];
  const byOwner = Map.groupBy(rows, ([, owner = '']) => owner);
  return new Map([...byOwner].map(([owner, own]) => [owner, own.map(([, , tag = '']) => tag)]));
}

/** The readers of each file in a sample. */
const READERS: Readonly<Record<string, (env: Env, text: string) => unknown>> = {
  'setup.yaml': (_, text) => parseConfigFile(text).entries,
  'setup.json': readSetupRecord,
  'logbook.json': readLogbook,
  'events.jsonl': (env) => readEntriesSince(env, 0),
  'drbd.json': readMemory,
  'ha-drbd-helper': readOriginalUsermodeHelper,
  'shunned.json': readShunEntries,
  'queue-drained.json': readQueueDrainRecord,
  'known-offline': readSerialMarkingSelfOffline,
  'reports.json': (env) => new FaultReportStore(env).kept,
  'node-repairs': (env) => {
    const [file = ''] = env.files.list(paths.NODE_REPAIRS_DIR);
    const request = { kind: 'query-command', event: file.replace('.json', '') };
    return repairNode({ ...env, vars: { GANETI_MAINTD_REQUEST: JSON.stringify(request) } });
  },
  'cib-configuration.xml': async (env) => ({
    drbd: await queryCopyList(env, undefined),
    overrides: await readAdminOverrides(env),
    delays: readFencingDelayRecords(env),
    powerCycles: readBootIdsBeforePowerCycle(env),
    offlineCauses: readOfflineCauseRecords(env),
    powerCuts: readPowerCutRecords(env),
    bans: readFenceDeviceBans(env),
  }),
  'tags.txt': (_, text) =>
    [...parseTagList(text)].map(([owner, tags]) =>
      owner.startsWith('/nodes/')
        ? { owner, incidents: readIncidentTags(tags), isInMaintenance: isInMaintenance(tags) }
        : { owner, repairs: readRepairTagState(tags), move: readMove(tags) },
    ),
};

/** Returns the nodes in the tags that an instance loses when it returns from a maintenance of 0.2.0. */
function readMove(tags: readonly string[]): object | undefined {
  const home = tags.find((tag) => tag.startsWith('ocf:maintenance:home:'))?.split(':')[3];
  const ended = home === undefined ? undefined : listTagsObsoleteOnReturnToNode(tags, home);
  return (
    ended &&
    Object.fromEntries(
      ended.filter((tag) => tag.startsWith('ocf:maintenance:')).map((tag) => tag.split(':').slice(2)),
    )
  );
}

/** Returns what the program makes of each file in a sample, as plain JSON. */
export async function readSample(base: Env, sample: string): Promise<unknown> {
  const { env } = loadSample(base, sample);
  const results: Record<string, unknown> = {};

  for (const name of readdirSync(join(SAMPLES_DIR, sample)).sort()) {
    results[name] = await READERS[name]?.(env, env.files.read(`${paths.OWN_STATE_DIR}/${name}`).value ?? '');
  }

  const toList = (_: string, value: unknown) =>
    value instanceof Map || value instanceof Set ? [...value] : value;
  return JSON.parse(JSON.stringify(results, toList));
}
