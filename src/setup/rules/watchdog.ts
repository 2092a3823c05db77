// Decides whether sbd can be relied on, and how long Pacemaker waits. Plans the steps that switch it on or off.

import { isSoftdog, SBD_SETTINGS } from '../../fencing/watchdog.ts';
import { isOwnConf } from '../../pacemaker/corosync-conf.ts';
import { parseConf, readConfValue } from '../../pacemaker/corosync-syntax.ts';
import { DEFAULT_TOKEN_MS } from '../../pacemaker/detection.ts';
import { readEntries } from './corosync.ts';
import type { ServicePlan, SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { reportOfMaster, runOn } from './remote.ts';
import { propertyStep } from './services.ts';

export const WAIT_PROPERTY = 'stonith-watchdog-timeout';

/** Without an option it stays as it is. sbd with a shared disk is the work of an administrator, and is not changed. */
export function wantsWatchdog(facts: SetupFacts): boolean {
  const report = reportOfMaster(facts);
  return facts.watchdog ?? (report?.watchdogSeconds !== undefined && !report.sbd.hasDisk);
}

/** With sbd's default of 5 s a busy node resets itself. Also, a monitor must run during Pacemaker's wait. */
const MIN_TIMEOUT_SECONDS = 15;

/** sbd needs this long to notice that Pacemaker has no quorum (sbd(8): I/O timeout and loop timeout). */
const MARGIN_SECONDS = 5;

/** The default of corosync-qdevice(8). sbd distrusts a quorum device whose `sync_timeout` exceeds its own timeout. */
const SYNC_TIMEOUT_MS = 30_000;

/** The shortest timeout of sbd that is safe with this corosync.conf. */
function minTimeoutSeconds(conf: string): number {
  const syncMs = Number(readConfValue(parseConf(conf), 'quorum.device.sync_timeout')) || SYNC_TIMEOUT_MS;
  return Math.max(
    MIN_TIMEOUT_SECONDS,
    hasQuorumDevice(conf) ? Math.ceil(syncMs / 1_000) + MARGIN_SECONDS : 0,
  );
}

/** The default of corosync.conf(5). */
const DEFAULT_COEFFICIENT_MS = 650;

/** How long Corosync needs for a new membership: its token timeout and its consensus timeout. */
function roundSeconds(conf: string): number {
  const items = parseConf(conf);
  const read = (name: string, otherwise: number): number =>
    Number(readConfValue(items, `totem.${name}`) ?? otherwise);
  const more = Math.max(0, readEntries(conf).length - 2);
  const tokenMs = read('token', DEFAULT_TOKEN_MS) + more * read('token_coefficient', DEFAULT_COEFFICIENT_MS);
  return Math.ceil((tokenMs + read('consensus', 1.2 * tokenMs)) / 1_000);
}

export function hasQuorumDevice(conf: string): boolean {
  return readConfValue(parseConf(conf), 'quorum.device') !== undefined;
}

/**
 * How long Pacemaker waits for a node to reset itself: at least twice the longest timeout of sbd. The lost node may
 * notice its loss one round of Corosync later than the others. A longer wait stays.
 */
export function planWaitSeconds(facts: SetupFacts, conf: string): number {
  const timeouts = facts.nodes.map(({ report }) => report?.sbd.timeoutSeconds ?? 0);
  const timeout = Math.max(minTimeoutSeconds(conf), ...timeouts);
  const present = reportOfMaster(facts)?.watchdogSeconds ?? 0;
  return Math.max(present, 2 * timeout, roundSeconds(conf) + timeout + MARGIN_SECONDS);
}

const TWO_NODES =
  'With a watchdog two nodes need a quorum device. Otherwise the second one resets itself when the first one dies';

/** Returns why Pacemaker must not rely on sbd, and what to do. `conf`: the new corosync.conf. */
export function findWatchdogObstacle(
  facts: SetupFacts,
  members: readonly SetupNode[],
  conf: string,
): string | undefined {
  if (!wantsWatchdog(facts)) return undefined;
  if (readEntries(conf).length < 3 && !hasQuorumDevice(conf)) {
    return `${TWO_NODES}. Add: --set corosync.qdevice=HOST`;
  }
  const { watchdogSeconds, isRunning } = reportOfMaster(facts) ?? {};
  // Pacemaker does not start if its wait is shorter than the timeout of sbd.
  if (watchdogSeconds && !isRunning && watchdogSeconds < planWaitSeconds(facts, conf)) {
    return `${WAIT_PROPERTY} must be raised, but Pacemaker is stopped. Start it first`;
  }
  return members.flatMap((node) => findNodeObstacle(facts, node) ?? [])[0];
}

function findNodeObstacle({ hasSystemd }: SetupFacts, { name, report }: SetupNode): string | undefined {
  if (report === undefined) return undefined;
  const { isInstalled, isRunning, needsSystemd, hasDisk, path, device } = report.sbd;
  if (device === undefined) {
    return `${name} has no watchdog device ${path}. Load its driver, such as iTCO_wdt or ipmi_watchdog, also in /etc/modules`;
  }
  if (!isInstalled) return `The package sbd is missing on ${name}. Run there: apt-get install sbd`;
  if (hasDisk) return `sbd on ${name} is set up for a shared disk. Remove SBD_DEVICE from ${SBD_SETTINGS}`;
  if (needsSystemd && !hasSystemd) return `Without systemd, sbd does not start on ${name}`;
  return device.isActive && isRunning !== true
    ? `Another program uses ${path} on ${name}. Stop the service watchdog, or unset RuntimeWatchdogSec of systemd`
    : undefined;
}

/** `conf`: the new corosync.conf. sbd starts only with Corosync, so each change needs a restart. */
export function planSbd(facts: SetupFacts, members: readonly SetupNode[], conf: string): ServicePlan {
  const { hasSystemd } = facts;
  const idle = members.filter(({ report }) => report?.sbd.isRunning !== true);
  const presentSeconds = reportOfMaster(facts)?.watchdogSeconds;
  if (facts.watchdog === false) {
    const running = members.filter((node) => !idle.includes(node));
    const installed = members.filter(({ report }) => report?.sbd.isInstalled);
    const disable = hasSystemd ? 'systemctl disable sbd' : 'update-rc.d sbd disable';
    const isUsed = presentSeconds !== undefined || running.length > 0;
    return {
      changed: running,
      before:
        presentSeconds === undefined
          ? []
          : [propertyStep('stop using the watchdog for fencing', WAIT_PROPERTY, '--delete')],
      stopped: runOn('switch sbd off', isUsed || !reportOfMaster(facts)?.isRunning ? installed : [], disable),
    };
  }
  if (!wantsWatchdog(facts)) return { changed: [], before: [], stopped: [] };
  const timeout = minTimeoutSeconds(conf);
  const wait = planWaitSeconds(facts, conf);
  const short = members.filter(({ report }) => (report?.sbd.timeoutSeconds ?? 0) < timeout);
  const line = 'SBD_WATCHDOG_TIMEOUT=';
  const write = `sed -i "/^\\s*${line}/d" ${SBD_SETTINGS} && echo ${line}${timeout} >>${SBD_SETTINGS}`;
  const raise: SetupStep = propertyStep(
    'raise the watchdog timeout in Pacemaker',
    WAIT_PROPERTY,
    '--update',
    `${wait}s`,
  );
  return {
    changed: [...short, ...idle],
    before: presentSeconds !== undefined && presentSeconds < wait ? [raise] : [],
    stopped: [
      ...runOn('set the timeout of sbd', short, write),
      ...runOn('switch sbd on', idle, hasSystemd ? 'systemctl enable sbd' : 'update-rc.d sbd enable'),
    ],
  };
}

/**
 * Debian enables sbd when its package is installed. Then Corosync does not start without a watchdog device, and with one
 * the node resets itself unasked. `started`: the nodes on which setup starts the cluster.
 */
export function keepSbdOff(facts: SetupFacts, started: readonly SetupNode[]): readonly SetupStep[] {
  if (!facts.hasSystemd || facts.watchdog !== undefined || wantsWatchdog(facts)) return [];
  const unused = started.filter(
    ({ report }) =>
      report?.sbd.isInstalled &&
      !report.sbd.hasDisk &&
      !(report.sbd.isRunning && isOwnConf(report.corosyncConf)),
  );
  return runOn('disable the unused watchdog service sbd', unused, 'systemctl disable sbd');
}

/** What an administrator must know before a yes to the watchdog. */
export function describeWatchdog({ nodes }: SetupFacts): string {
  const devices = nodes.flatMap(({ name, report }) => {
    if (report?.sbd.device === undefined) return [];
    const { path, device } = report.sbd;
    const note = isSoftdog(report.sbd)
      ? ' It is only a timer: if the kernel hangs and then goes on, instances can run twice.'
      : '';
    return `The watchdog of ${name} is ${path} (${device.identity}).${note}\n`;
  });
  return `${devices.join('')}With a watchdog, a node without quorum resets itself, with all its guests.
If the network between all nodes fails, all nodes reset themselves. So does a node whose Corosync or Pacemaker crashes.
`;
}
