// The ways to recover a guest that `npm run bench -- failover` compares.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { configureBySetup, configureFencing } from '../lab/configure.ts';
import { bootAndReadmit } from '../lab/drills/drill-lab.ts';
import { type Lab, NotYet } from '../lab/lab.ts';
import { failoverTimes } from '../lab/timeline.ts';

export type GuestStorage = 'shared storage' | 'DRBD';

/** The death of the node under one guest. */
export interface MeasuredDeath {
  readonly guest: string;
  readonly victim: string;
  /** The master before the death. */
  readonly master: string;
  /** A survivor that is not the master. It has the mirror of a DRBD guest. */
  readonly spare: string;
  /** The time of the power cut, in seconds since the epoch. */
  readonly killed: number;
}

export interface RecoveryWay {
  readonly title: string;
  readonly storages: readonly GuestStorage[];
  /** How long the cluster rests before a power cut, so that the preparations do not slow the recovery. */
  readonly settleMs?: number;
  configure(lab: Lab): Promise<void>;
  /** Does the administrator's part, beginning at the moment at which the fencing is confirmed. */
  react?(lab: Lab, death: MeasuredDeath, isOver: () => boolean): Promise<void>;
  /** Brings the dead node back. A way without this function gets a new lab for each death. */
  readmit?(lab: Lab, victim: string): Promise<void>;
}

/** A guest that does not run this long after the fencing counts as not recovered. */
export const RECOVERY_LIMIT_MS = 300_000;

export const RECOVERY_WAYS = {
  'ganeti-ha': {
    title: 'ganeti-ha',
    storages: ['shared storage', 'DRBD'],
    settleMs: 15_000,
    configure: configureBySetup,
    readmit: bootAndReadmit,
  },
  commands: {
    title: "Ganeti's commands",
    storages: ['shared storage'],
    configure: configureFencing,
    react: typeCommands,
  },
  harep: {
    title: 'example agents and harep',
    // harep does not repair instances on shared storage.
    storages: ['DRBD'],
    configure: configureExampleAgents,
    react: callHarep,
  },
} as const satisfies Record<string, RecoveryWay>;

const MARK_OFFLINE = ['gnt-node', 'modify', '--force', '--offline=yes', '--auto-promote'];

/** Runs the commands of Ganeti's manual without a pause between them. */
async function typeCommands(lab: Lab, { guest, victim, master, spare }: MeasuredDeath): Promise<void> {
  const isMasterDead = victim === master;
  const run = (command: readonly string[], check = true) =>
    lab.exec(isMasterDead ? spare : master, command, { check, timeoutMs: RECOVERY_LIMIT_MS });

  // The exit code is 1 after a successful failover if the master IP is slow.
  if (isMasterDead) await run(['gnt-cluster', 'master-failover'], false);
  await run([...MARK_OFFLINE, victim]);
  await run(['gnt-instance', 'failover', '--force', '--target-node', spare, guest]);
}

/** Calls harep as soon as the node is marked offline, and again until the guest runs. */
async function callHarep(lab: Lab, death: MeasuredDeath, isOver: () => boolean): Promise<void> {
  const { victim, master, killed } = death;
  const host = victim === master ? await markOldMasterOffline(lab, death) : master;

  const isMarked = () => isOver() || failoverTimes(lab, victim, killed).marked !== undefined;
  await lab.waitFor('the offline mark', isMarked, 2 * RECOVERY_LIMIT_MS, 100);

  while (!isOver()) {
    await lab.exec(host, ['harep'], { check: false, timeoutMs: RECOVERY_LIMIT_MS });
  }
}

/**
 * Marks the dead master offline as soon as the agents have moved its role, and returns the new master.
 * The example agents never do this, because Pacemaker notifies them before there is a new master.
 */
async function markOldMasterOffline(lab: Lab, { victim, killed }: MeasuredDeath): Promise<string> {
  const findMaster = () => failoverTimes(lab, victim, killed).masterHost;
  const master = await lab.waitFor('the new master', findMaster, RECOVERY_LIMIT_MS, 100);

  await lab.exec(master, [...MARK_OFFLINE, victim], { timeoutMs: RECOVERY_LIMIT_MS });
  return master;
}

const AGENTS = '/usr/lib/ocf/resource.d/upstream';

async function configureExampleAgents(lab: Lab): Promise<void> {
  for (const host of lab.hosts) {
    await lab.exec(host, ['mkdir', '-p', AGENTS]);
    for (const agent of ['master-role', 'node-role']) {
      const text = readFileSync(join(import.meta.dirname, 'upstream', agent), 'utf8');
      await lab.exec(host, ['tee', `${AGENTS}/${agent}`], { input: text });
      await lab.exec(host, ['chmod', '755', `${AGENTS}/${agent}`]);
    }
  }
  await configureFencing(lab);
  const script = [
    'set -e',
    'gnt-cluster add-tags ganeti:watcher:autorepair:failover',
    'pcs property set concurrent-fencing=true',
    // The resources are added in one step, because these agents fail every stop, which gets their node fenced.
    'pcs cluster cib /tmp/cib',
    'pcs -f /tmp/cib resource create node ocf:upstream:node-role',
    'pcs -f /tmp/cib resource clone node meta notify=true',
    'pcs -f /tmp/cib resource create master ocf:upstream:master-role op start timeout=300s meta resource-stickiness=1000',
    'pcs cluster cib-push /tmp/cib --config',
  ];
  await lab.exec('h1', script.join('\n'), { timeoutMs: 120_000 });
  await lab.waitFor(
    'upstream-like agents started',
    async () => {
      const found = await lab.exec('h1', ['crm_resource', '--locate', '--resource', 'master'], {
        check: false,
      });
      return found.stdout.includes('h1') || new NotYet(found.stdout + found.stderr);
    },
    60_000,
  );
}
