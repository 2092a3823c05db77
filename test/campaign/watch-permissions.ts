// Checks each row of the table of permissions against the simulated world. An action is recognised by its effect, and a
// condition by the true state of the cluster. Neither depends on what the code reports about itself.

import { GANETI_DATA_DIR } from '../../src/env/paths.ts';
import { ssconfPath } from '../../src/ganeti/ssconf.ts';
import { CIB_FILE } from '../../src/pacemaker/cib.ts';
import type { ForbiddingCondition } from '../../src/permissions/rules/conditions.ts';
import {
  PERMISSIONS,
  type PermissionTableAction,
  type UnconditionalAction,
} from '../../src/permissions/rules/table.ts';
import type { ScenarioCluster, SimCluster } from '../simulator/scenario/cluster.ts';
import type { Effect, SimHost } from '../simulator/world/world.ts';
import { isPaused } from './overrides-truth.ts';

/** Nothing forbids the unconditional rows, and the simulator runs neither setup nor the daemon's entry point. */
export type WatchedAction = Exclude<PermissionTableAction, UnconditionalAction | 'set-up' | 'speed-up-jobs'>;

/** Each is matched with `KIND TEXT` of an effect, or with `log TEXT` of a line that the simulator has logged. */
const EFFECTS: Readonly<Record<WatchedAction, RegExp>> = {
  fence: /^run stonith_admin --fence .*-(fault|rehearsal|person)$/,
  'fence-missing': /^run stonith_admin --fence .*-(missing|shutdown)$/,
  'power-cycle': /^(noded \/node_powercycle|run stonith_admin --confirm .*-powercycle$)/,
  'confirm-off': /^run stonith_admin --confirm (?!.*-powercycle$)/,
  'continue-alone': /^run corosync-cmapctl .*cancel_wait_for_all/,
  'configure-pacemaker': /^run crm_attribute --name=maintenance-mode --update/,
  'try-queue': /^opcode .*"gnt-ha-check"/,
  'drain-queue': /^luxid .*"SetDrainFlag".*true/,
  'go-down': /^run (crm_attribute .*--lifetime=reboot --name=standby|poweroff )/,
  'power-on': /^run stonith_admin --unfence/,
  'mark-offline': /^opcode .*NODE_SET_PARAMS.*"offline":true/,
  'power-job': /^opcode .*"OP_OOB_COMMAND"/,
  drain: /^opcode .*NODE_SET_PARAMS.*"drained":/,
  readmit: /^opcode .*NODE_SET_PARAMS.*"offline":false/,
  'start-instance': /^opcode .*"OP_INSTANCE_STARTUP"/,
  'stop-instance': /^opcode (?!.*"admin_state_source").*"OP_INSTANCE_SHUTDOWN"/,
  'move-instance': /^opcode .*"OP_INSTANCE_(FAILOVER|MIGRATE|MOVE|SET_PARAMS|REPLACE_DISKS)"/,
  'reinstall-instance': /^opcode .*"OP_INSTANCE_(REINSTALL|RECREATE_DISKS)"/,
  'connect-mirror': /^opcode .*"OP_INSTANCE_ACTIVATE_DISKS"/,
  balance: /^run hbal /,
  'change-tags': /^opcode .*"OP_TAGS_/,
  'record-repair': /^opcode .*"OP_TAGS_.*"tags":\[[^\]]*ganeti:watcher:autorepair:/,
  housekeeping: /^opcode .*("admin_state_source":"user"|"OP_TAGS_DEL".*autorepair:suspend)/,
  'end-job': /^(cancel live foreign|luxid .*"ReplaceFilter"|noded .*end-backup)/,
  'fail-dead-job': /^cancel dead/,
  'take-master-role': /^run gnt-cluster master-failover/,
  'move-master-role': /^run attrd_updater --name ganeti-master-moved --update true/,
  'control-master-daemons':
    /^(run \S*daemon-util \S+ ganeti-(luxid|wconfd|rapi)|run \S*daemon-util \S+-master)/,
  'assert-master':
    /^(noded \/(node_stop_master|node_deactivate_master_ip|write_ssconf_files) |opcode .*"OP_CLUSTER_)/,
  'follow-master': /^write \S+\/ssconf_master_node$/,
  'end-own-jobs': /^run \S*daemon-util stop-master/,
  'give-up-configuration': /^write \S+\/ssconf_master_candidates_certs$/,
  standby: /^run (crm_attribute|attrd_updater) .*standby/,
  'run-on-node': /^run ssh .* '?(reboot|true)'?$/,
  'restart-daemon': /^run \S*daemon-util \S+ ganeti-(noded|confd)/,
  'end-guest': /^(noded \/instance_shutdown|noded .*close-transfers)/,
  'wake-guest': /^noded .*wake-guest/,
  'end-second-copy': /^noded \/instance_shutdown/,
  'choose-copy': /^noded .*accept-outdated/,
  'mark-given-up': /^noded .*mark-outdated/,
  'remove-volume': /^noded \/blockdev_remove/,
  'react-to-fault': /^noded .*run-command/,
  'mark-osds-down': /^run \S*ceph-shortcut mark-down/,
  'blocklist-clients': /^run \S*ceph-shortcut blocklist/,
  'block-dead-node': /^run (nft -f - .*table inet ganeti_ha |ss --kill .* 1811$)/s,
  'block-hung-noded': /^run nft -f - .*ganeti_ha_hung/s,
  shun: /^run nft -f - .*shun/s,
  'fence-lost': /^log fencing: \S+ \S+ done, asked by Pacemaker$/,
  'refuse-job': /^log .*ganeti-ha: nothing was done with/,
  'control-drbd': /^run drbdsetup disconnect/,
};

/** A copy, so that a test can take the table away from the product and keep it for the watcher. */
const TABLE = structuredClone(PERMISSIONS);

const SAMPLE_MS = 1_000;

/**
 * A decision may rest on an observation of this age: a pass waits for nodes that do not answer, and for luxid.
 * A rehearsal observes again before each step.
 */
const GRACE_MS = { automatic: 20_000, person: 20_000, rehearsal: 2_000 } as const;

function read(host: SimHost, file: string): string {
  const content = host.disk.read(file);
  return content.kind === 'ok' ? content.value : '';
}

function hasProperty(host: SimHost, name: string, value: string): boolean {
  return read(host, CIB_FILE).includes(`name="${name}" value="${value}"`);
}

/** The conditions of the cluster as a whole. Scenarios and unit tests hold those about one node or one pass. */
function listTrueConditions({ world, pacemaker }: SimCluster, host: SimHost): readonly ForbiddingCondition[] {
  const isPausedNow = isPaused(host, world.clock.now(), 0);
  const holding: readonly (ForbiddingCondition | false)[] = [
    !pacemaker.hasQuorum(host.name) && 'no-quorum',
    read(host, ssconfPath('cluster_tags')).includes('ocf:observe-only') && 'observe-only',
    read(host, ssconfPath('cluster_tags')).includes('ocf:repair:off') && 'repairs-off',
    isPausedNow && 'pause',
    isPausedNow && 'timed-pause',
    hasProperty(host, 'maintenance-mode', 'true') && 'maintenance-mode',
    hasProperty(host, 'stonith-enabled', 'false') && 'fencing-off',
  ];
  return holding.filter((condition) => condition !== false);
}

export interface PermissionWatch {
  /** Key: `ACTION PURPOSE`. When it was first seen, in milliseconds since the scenario began. */
  readonly seen: ReadonlyMap<string, number>;
  readonly violations: readonly string[];
}

export function watchPermissions(
  simCluster: SimCluster,
  { fencing_waits: canHold }: ScenarioCluster,
): PermissionWatch {
  const { world } = simCluster;
  const seen = new Map<string, number>();
  const violations = [] as string[];
  const beganMs = world.clock.now();
  let sinceMs = new Map<string, number>();
  const sample = (): void => {
    const keys = world.hosts.flatMap((host) =>
      listTrueConditions(simCluster, host).map((name) => `${host.name} ${name}`),
    );
    sinceMs = new Map(keys.map((key) => [key, sinceMs.get(key) ?? world.clock.now()]));
    world.clock.after(SAMPLE_MS, sample);
  };
  sample();
  const check = ({ host, command }: Pick<Effect, 'host' | 'command'>, text: string): void => {
    const purpose = command === undefined ? 'automatic' : command[0] === 'rehearse' ? 'rehearsal' : 'person';
    for (const action of findActions(text, command)) {
      const key = `${action} ${purpose}`;
      if (!seen.has(key)) seen.set(key, world.clock.now() - beganMs);
      const { [purpose]: forbidding, isPartOfRecovery, exception } = TABLE[action];
      const isRecovery =
        isPartOfRecovery && world.lines.some((line) => /^fencing: .* (done|confirmed)/.test(line.text));
      const isForReboot =
        exception === 'reboot' && world.lines.some((line) => line.text.startsWith('> systemctl-'));
      const lifted = [isRecovery && 'observe-only', isForReboot && 'repairs-off'];
      const holding = (forbidding ?? []).filter(
        (name) =>
          world.clock.now() - (sinceMs.get(`${host.name} ${name}`) ?? Number.POSITIVE_INFINITY) >
            GRACE_MS[purpose] && !lifted.includes(name),
      );
      if (forbidding === undefined || holding.length > 0) {
        violations.push(
          `${action} (${purpose}) on ${host.name} in spite of [${holding}]: ${text.slice(0, 200)}`,
        );
      }
    }
  };
  world.onEffect = (effect) => {
    for (const text of describeEffect(simCluster, effect)) check(effect, text);
  };
  const { log } = world;
  world.log = (host, text) => {
    log(host, text);
    const isAsked = (): boolean =>
      seen.has('fence person') ||
      seen.has('fence automatic') ||
      world.lines.some((line) => line.text.startsWith('> fence '));
    const requester = canHold && text.startsWith('fencing:') && !isAsked() ? ', asked by Pacemaker' : '';
    if (host !== undefined) check({ host, command: undefined }, `log ${text}${requester}`);
  };
  return { seen, violations };
}

/** Two rows end a QEMU in the same way. Only `gnt-ha repair --stop-copy` may use the second one. */
function findActions(text: string, command: Effect['command']): readonly PermissionTableAction[] {
  const other = command?.includes('--stop-copy') ? 'end-guest' : 'end-second-copy';
  return (Object.keys(EFFECTS) as WatchedAction[]).filter(
    (action) => action !== other && EFFECTS[action].test(text),
  );
}

/** A request to luxid becomes its opcodes. A signal or a request that ends a job says which kind of job that is. */
function describeEffect(simCluster: SimCluster, { host, kind, text }: Effect): readonly string[] {
  // The same attribute lets Pacemaker follow a failover that a person has already made in Ganeti.
  const [master] = read(host, ssconfPath('master_node')).split('.');
  if (text.endsWith(`ganeti-master-moved --update true --node ${master}`)) return [];
  if (kind === 'signal' && text.startsWith('SIGSTOP')) {
    return describeJob(simCluster, host, (file) => text.endsWith(` ${file.process_id}`));
  }
  if (kind !== 'luxid' || !/^\{"method":"(Submit|CancelJob)/.test(text)) return [`${kind} ${text}`];
  const { method, args } = JSON.parse(text);
  return method === 'CancelJob'
    ? describeJob(simCluster, host, ({ id }) => id === args[0])
    : args.flat(2).map((op: unknown) => `opcode ${JSON.stringify(op)}`);
}

function describeJob(
  { ganeti }: SimCluster,
  host: SimHost,
  isMeant: (file: { readonly id: number; readonly process_id?: number }) => boolean,
): readonly string[] {
  return ganeti.jobsOn(host.name).flatMap(({ id, status, ops }) => {
    const file = { id, ...JSON.parse(read(host, `${GANETI_DATA_DIR}/queue/job-${id}`) || '{}') };
    const isDead = status !== 'queued' && !host.pids.has(file.process_id);
    const isOwn = /"(gnt-ha|ocf:ganeti)/.test(JSON.stringify(ops[0]?.reason ?? ''));
    return isMeant(file) ? `cancel ${isDead ? 'dead' : 'live'} ${isOwn ? 'own' : 'foreign'}` : [];
  });
}
