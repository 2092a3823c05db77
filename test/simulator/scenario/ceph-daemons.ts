// Ceph daemons on the simulated hosts, and the `ceph` commands that say whether they may stop.

import type { CommandOutcome } from '../../../src/env/env.ts';
import type { SimHost, World } from '../world/world.ts';
import { forEachHost, parseChoice, parseDurationArgument, parseHostArgument, type Verbs } from './cluster.ts';

const BEHAVIOURS = ['works', 'hangs', 'no-manager'] as const;

/** How long the manager's statistics still show an OSD as healthy. */
const STATISTICS_LAG_MS = 30_000;

/** A Ceph cluster with a monitor and an OSD on each host. Its pool can do without one OSD. */
interface SimCeph {
  /** The hosts, in the order of their OSDs' numbers. */
  readonly hosts: SimHost[];
  readonly denied: Set<SimHost>;
  /** The period during which the manager knows that a host's OSD lacks data. */
  readonly degraded: Map<SimHost, { readonly fromMs: number; readonly untilMs: number }>;
  behaviour: (typeof BEHAVIOURS)[number];
}

const clusters = new WeakMap<World, SimCeph>();

/** Returns the world's Ceph cluster, which the first call creates. */
function ensureCeph(world: World): SimCeph {
  const ceph = clusters.get(world) ?? {
    hosts: [],
    denied: new Set(),
    degraded: new Map(),
    behaviour: 'works',
  };
  clusters.set(world, ceph);

  world.programs.set('ceph', (host, { args }) => {
    const isHanging = ceph.behaviour === 'hangs' || (ceph.behaviour === 'no-manager' && args[0] === 'osd');
    return isHanging ? new Promise<never>(() => {}) : answer(ceph, host, args, world.clock.now());
  });
  return ceph;
}

function exit(code: number, stderr = '', stdout = ''): CommandOutcome {
  return { kind: 'exited', code, stdout, stderr, durationMs: 0 };
}

function answer(
  { hosts, denied, degraded }: SimCeph,
  from: SimHost,
  [type, , ...ids]: readonly string[],
  nowMs: number,
): CommandOutcome {
  if (type === 'node') {
    const mon = Object.fromEntries(hosts.map(({ name }) => [name, [name]]));
    const osd = Object.fromEntries(hosts.map(({ name }, id) => [name, [id]]));
    return exit(0, '', JSON.stringify({ mon, osd }));
  }

  if (type === 'mon') {
    const left = hosts.filter(({ name, on }) => on && !ids.includes(name));
    return left.length > hosts.length / 2
      ? exit(0)
      : exit(16, 'Error EBUSY: not enough monitors would be available');
  }

  if (denied.has(from)) return exit(13, 'Error EACCES: access denied');

  const missing = hosts.filter((host, id) => {
    const { fromMs = 0, untilMs = 0 } = degraded.get(host) ?? {};
    return !host.on || ids.includes(String(id)) || (fromMs <= nowMs && nowMs < untilMs);
  });
  return missing.length <= 1
    ? exit(0)
    : exit(16, 'Error EBUSY: unsafe to stop osd(s) at this time (8 PGs are or would become offline)');
}

/** Commands that put Ceph daemons on the hosts, and change Ceph's answers about them. */
export const cephDaemonVerbs: Verbs = {
  'ceph-daemons': forEachHost(
    'HOST…',
    'each runs a Ceph monitor and an OSD; the pool can do without one OSD',
    ({ world }, host) => {
      ensureCeph(world).hosts.push(host);
      for (const [pid, program] of Object.entries({ 900: 'ceph-mon', 901: 'ceph-osd' })) {
        host.disk.link(`/proc/${pid}/exe`, `/usr/bin/${program}`);
        host.disk.put(`/proc/${pid}/status`, 'Uid:\t64045\t64045\t64045\t64045\n');
      }
    },
  ),
  'ceph-degraded': {
    usage: 'HOST DURATION',
    description: 'its OSD lacks data for DURATION, which Ceph reports only after 30 s',
    act: ({ world }, [name, duration = '']) => {
      const nowMs = world.clock.now();
      const period = { fromMs: nowMs + STATISTICS_LAG_MS, untilMs: nowMs + parseDurationArgument(duration) };
      ensureCeph(world).degraded.set(parseHostArgument(world, name), period);
    },
  },
  'ceph-denies': forEachHost('HOST…', "its key may not ask Ceph's manager", ({ world }, host) =>
    ensureCeph(world).denied.add(host),
  ),
  'ceph-command': {
    usage: BEHAVIOURS.join('|'),
    description: 'how the program ceph behaves from now on',
    act: ({ world }, [word]) => {
      ensureCeph(world).behaviour = parseChoice(word, BEHAVIOURS);
    },
  },
};
