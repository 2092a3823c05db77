// The questions of `gnt-ha check` about fencing.

import { formatMinute } from '../../env/format.ts';
import { isSameNode } from '../../ganeti/names.ts';
import type { ClusterState } from '../../pacemaker/crm-mon.ts';
import { type FencingReport, findLastFencing } from '../../pacemaker/fencing.ts';
import type { DeviceSetup, PacemakerSetup } from '../read-cib.ts';
import {
  type CheckFacts,
  CONFIGURATION_UNREADABLE,
  type Finding,
  failed,
  ok,
  pacemakerUnavailable,
  type Question,
  unknown,
  warning,
} from './finding.ts';

/** Can each node be fenced? Without fencing no dead node is marked offline. */
export const FENCING_QUESTIONS: Readonly<Record<string, Question>> = {
  'fencing-enabled': (facts) => {
    const { answer } = facts.snapshot.cluster;
    if (answer.kind === 'unavailable') return pacemakerUnavailable(facts);
    if (answer.state.stonithEnabled) return ok('fencing is on');
    const remedy = 'When each node has a fence device, run: pcs property set stonith-enabled=true';
    return facts.snapshot.settings.evidence === 'lost'
      ? warning('fencing is off, and you allow to go on without it: an instance may run twice', remedy)
      : failed('fencing is off, so no dead node is marked offline', remedy);
  },
  'fencing-device': (facts) => withFencing(facts, findDevices),
  'fencing-others': (facts) => withFencing(facts, findOtherUsers),
  'fencing-answer': (facts) => withFencing(facts, findUnresponsiveDevices),
  'fencing-last': (facts) => withFencing(facts, assessLastFencing),
};

interface FencingFacts {
  readonly state: ClusterState;
  readonly setup: PacemakerSetup;
  readonly report: FencingReport;
  /** Members and remote nodes, by Pacemaker's names. */
  readonly nodes: readonly string[];
  readonly bans: readonly { readonly resource: string; readonly node: string; readonly kind: string }[];
}

function withFencing(facts: CheckFacts, assess: (facts: FencingFacts) => Finding): Finding {
  const { fencing, setup, placement, snapshot } = facts;
  const { answer } = snapshot.cluster;
  if (answer.kind === 'unavailable' || placement === undefined) return pacemakerUnavailable(facts);
  if (!answer.state.stonithEnabled) return ok('not asked, because fencing is off');
  if (setup === undefined) return CONFIGURATION_UNREADABLE;
  if (fencing.kind === 'unknown') return unknown(fencing.message, 'See: crm_mon -1');
  const nodes = answer.state.nodes
    .filter(({ type }) => type === 'member' || type === 'remote')
    .map(({ name }) => name);
  return assess({ state: answer.state, setup, report: fencing.report, nodes, bans: placement.bans });
}

/**
 * Returns the devices for a node. This host's fencer knows all of them except those that must not run here. For these
 * only their list of nodes helps.
 */
function devicesFor({ setup, report }: FencingFacts, node: string): readonly string[] {
  const listed = setup.devices.filter(({ hosts }) => hosts?.some((host) => isSameNode(host, node)));
  const enabled = listed.filter(({ id }) => report.devices.get(id) !== 'disabled');
  return [...new Set([...(report.usableHere.get(node) ?? []), ...enabled.map(({ id }) => id)])];
}

function findDevices(facts: FencingFacts): Finding {
  const bare = facts.nodes.filter((node) => devicesFor(facts, node).length === 0);
  if (bare.length === 0) return ok('each node has a fence device');
  const hidden = facts.setup.devices.filter((device) => isHidden(facts, device));
  const names = bare.join(', ');
  if (hidden.length > 0)
    return unknown(
      `no fence device is known here for ${names}; ${hidden.map(({ id }) => id).join(', ')} may not run here`,
      'Run gnt-ha check on another node, or set pcmk_host_list of the device',
    );
  return failed(
    `no fence device for ${names}`,
    'Create one with: pcs stonith create. Or add the node to pcmk_host_list',
  );
}

/** Whether only the device itself knows its nodes, and this host cannot ask it. */
function isHidden({ report }: FencingFacts, { id, hosts }: DeviceSetup): boolean {
  return hosts === undefined && ![...report.usableHere.values()].some((ids) => ids.includes(id));
}

/** A node that has failed cannot fence itself. A remote node fences nobody. */
function findOtherUsers(facts: FencingFacts): Finding {
  const { nodes, bans, state } = facts;
  const members = state.nodes.filter(({ type }) => type === 'member').map(({ name }) => name);
  const mayUse = (device: string, node: string): boolean =>
    !bans.some((ban) => ban.kind === 'banned' && ban.resource === device && ban.node === node);
  const alone = nodes.filter((target) => {
    const devices = devicesFor(facts, target);
    const others = members.filter((node) => node !== target);
    return devices.length > 0 && !devices.some((device) => others.some((node) => mayUse(device, node)));
  });
  return alone.length === 0
    ? ok('each node can be fenced by another node')
    : failed(
        `no other node may fence ${alone.join(', ')}`,
        'A constraint bans the fence device from the other nodes. See: pcs constraint',
      );
}

function findUnresponsiveDevices({ setup, report }: FencingFacts): Finding {
  const { devices } = setup;
  const down = devices.filter(({ id }) => ['failed', 'stopped'].includes(report.devices.get(id) ?? ''));
  if (down.length > 0)
    return failed(
      `no answer from ${down.map(({ id }) => id).join(', ')}`,
      'Check its network, address and password. Then run: crm_resource --cleanup',
    );
  const unwatched = devices.filter(({ id, monitored }) => !monitored && report.devices.get(id) === 'started');
  const [first] = unwatched;
  return first === undefined
    ? ok(`${devices.length} fence devices answer`)
    : warning(
        `Pacemaker never asks ${unwatched.map(({ id }) => id).join(', ')} whether it works`,
        `Run: pcs stonith update ${first.id} op monitor interval=60s`,
      );
}

/** Pacemaker forgets its fencing history when the whole cluster stops. So a node without an entry is no problem. */
function assessLastFencing({ state, nodes }: FencingFacts): Finding {
  if (!state.fenceHistoryKnown)
    return unknown('the fencing history is not known', 'See: stonith_admin -H "*"');
  const last = nodes.flatMap((node) => findLastFencing(state, node) ?? []);
  const bad = last.find(({ status }) => status === 'failed');
  const when = (ms: number | undefined): string =>
    ms === undefined ? 'at an unknown time' : formatMinute(ms);
  if (bad !== undefined)
    return warning(
      `the last fencing of ${bad.target} failed, ${when(bad.completedMs)}${bad.exitReason === undefined ? '' : `: ${bad.exitReason}`}`,
      `Move its instances away. Then test it: pcs stonith fence ${bad.target} --off`,
    );
  const texts = last.map(({ target, completedMs }) => `${target} ${when(completedMs)}`);
  return ok(texts.length === 0 ? 'no fencing since the cluster started' : `last fenced: ${texts.join(', ')}`);
}
