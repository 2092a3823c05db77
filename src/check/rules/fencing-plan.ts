// How one node would be fenced, by what the fencers and the fence devices have answered.

import { findNode } from '../../cluster/rules/node.ts';
import { unlessThrown } from '../../env/attempt.ts';
import { listSome } from '../../env/format.ts';
import {
  type ConfiguredDevice,
  type FencingLevel,
  type FencingSetup,
  isWaitDevice,
} from '../../fencing/devices.ts';
import { aimAt, cutsPower, isInsideNode, maySwitchNode } from '../../fencing/rules.ts';
import { WATCHDOG } from '../../fencing/watchdog.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { type Distrust, describeDistrust } from '../../pacemaker/distrust.ts';
import { advise } from '../../problems/remedy.ts';
import type { PacemakerSetup } from '../read-cib.ts';
import { CORRECT_DEVICE } from './advice.ts';
import { type FactsOnMaster, listMembers, listPacemakerNodes } from './facts.ts';
import { critical, type Finding, findWorst, unknown, warning } from './finding.ts';
import { splitAnswers } from './question.ts';
import {
  type FencingMethods,
  isStillConfigured,
  listWrongDevices,
  type WrongDevice,
} from './wrong-devices.ts';

/** Names are Pacemaker's. */
export interface FencingPlan {
  /** The members that could do it. Pacemaker chooses one of them. */
  readonly by: readonly string[];
  readonly devices: readonly string[];
  /** There is no device, or one that would do harm. */
  readonly deviceProblem: Finding | undefined;
  /** A device did not answer its trial. */
  readonly answerProblem: Finding | undefined;
  /** Each way needs a device that loses its power together with the node. */
  readonly needsPower: boolean;
}

type FencingFacts = ReturnType<typeof collectFencingFacts>;

/** `readiness` has the nodes that answered, by Pacemaker's name. `silenceRemedy` says what to do about the others. */
export function collectFencingFacts(
  { snapshot, master }: FactsOnMaster,
  { fencing: setup, distrusted }: PacemakerSetup,
) {
  const { known, unresponsive } = splitAnswers(master.readiness);
  const nameOf = (node: string): string => findNode(snapshot.cluster, node).pacemaker?.name ?? node;
  const findMethods = (target: PacemakerNode): FencingMethods => {
    const usable = known.flatMap((answer) => answer.usable[target.name] ?? []);
    const banned = distrusted
      .filter((record) => record.node === target.name && isStillConfigured(setup, record))
      .map(({ device }) => device);
    const levels = listLevels(setup, target);
    return {
      // A level with a distrusted device is examined even if no fencer has answered, so that its fault is still found.
      levels: listCandidateLevels(levels, [...usable, ...banned]).filter(
        (level) => level.every((id) => usable.includes(id)) || level.some((id) => banned.includes(id)),
      ),
      hasWatchdog: reliesOnWatchdog(setup, target, levels),
    };
  };
  const up = listPacemakerNodes(snapshot).filter(({ online }) => online);

  return {
    setup,
    distrusted,
    methods: new Map(up.map((node) => [node.name, findMethods(node)])),
    members: listMembers(snapshot),
    readiness: new Map(known.map((answer) => [nameOf(answer.node), answer])),
    silenceRemedy: unresponsive?.remedy,
    bmcAddresses: master.bmcAddresses,
  };
}

/** `failing`: all nodes that fail at the same time. A node that has failed fences nobody. */
export function planFencing(
  facts: FencingFacts,
  target: PacemakerNode,
  failing: readonly string[],
): FencingPlan {
  const { setup, members, readiness } = facts;
  const { name } = target;
  const others = members.filter((member) => member !== name && !failing.includes(member));
  const usableBy = (member: string): readonly string[] | undefined => readiness.get(member)?.usable[name];
  const usable = [...new Set(others.flatMap((member) => usableBy(member) ?? []))];
  const levels = listLevels(setup, target);
  const devices = (levels.length > 0 ? [...new Set(levels.flat())] : usable).filter(
    (id) => !isWaitDevice(id) && !facts.distrusted.some(({ device }) => device === id),
  );
  const usableLevels = listCandidateLevels(levels, usable).filter((level) =>
    level.every((id) => usable.includes(id)),
  );
  const isReset = reliesOnWatchdog(setup, target, levels);
  const by = others.filter((member) => isReset || devices.some((id) => usableBy(member)?.includes(id)));
  const isInUse = ({ device, fault }: WrongDevice): boolean =>
    fault === 'no-reset' || usableLevels.flat().includes(device);
  const harm = findWorst([
    ...listWrongDevices(facts, name)
      .filter(isInUse)
      .map(({ text, remedy }) => critical(text, remedy)),
    isReset ? findSilentSbd(facts, name) : undefined,
  ]);
  const useful = usableLevels.filter((level) => canSwitchOff(listDevices(setup, level)));
  const unresponsive = others.filter((member) => usableBy(member) === undefined);
  const answers = useful.map((level) => findWorst(level.map((id) => assessTrials(facts, name, id, failing))));
  return {
    by,
    devices: isReset && devices.length === 0 ? [WATCHDOG] : devices,
    deviceProblem:
      harm ?? (useful.length > 0 || isReset ? undefined : describeMissing(facts, name, unresponsive)),
    answerProblem: joinAnswers(isReset ? [...answers, undefined] : answers),
    needsPower:
      !isReset && useful.length > 0 && useful.every((level) => listDevices(setup, level).some(isInsideNode)),
  };
}

/**
 * Without levels Pacemaker waits for the watchdog when no device is left (fenced_remote.c, request_peer_fencing). A
 * device `fence_watchdog` limits that to its nodes.
 */
function reliesOnWatchdog(
  setup: FencingSetup,
  { name, type }: PacemakerNode,
  levels: readonly (readonly string[])[],
): boolean {
  const listed = findDevice(setup, WATCHDOG)?.options.pcmk_host_list?.split(/[\s;,]+/) ?? [name];
  const isLevel = levels.length === 0 || levels.some((level) => level.includes(WATCHDOG));
  return setup.hasWatchdog && type === 'member' && listed.includes(name) && isLevel;
}

function findSilentSbd({ readiness, silenceRemedy }: FencingFacts, name: string): Finding | undefined {
  if (readiness.get(name)?.sbd.isRunning !== undefined) return undefined;
  return unknown(
    `${name} did not report whether sbd runs`,
    silenceRemedy ?? advise('Run there', 'systemctl status sbd'),
  );
}

type Levels = FencingMethods['levels'];

function listLevels(setup: FencingSetup, target: PacemakerNode): Levels {
  return setup.levels.filter((level) => isLevelOf(level, target)).map(({ devices }) => devices);
}

/** Without configured levels, each device of a node counts as a fencing on its own. */
function listCandidateLevels(levels: Levels, devices: readonly string[]): Levels {
  return levels.length > 0 ? levels : [...new Set(devices)].map((id) => [id]);
}

function isLevelOf({ target }: FencingLevel, { name, attributes }: PacemakerNode): boolean {
  const { 'target-pattern': pattern, 'target-attribute': attribute, 'target-value': value } = target;
  if (attribute !== undefined) return attributes[attribute] === value;
  if (pattern === undefined) return target.target === name;
  return unlessThrown(() => new RegExp(pattern, 'i').test(name)) ?? false;
}

function findDevice({ devices }: FencingSetup, id: string): ConfiguredDevice | undefined {
  return devices.find((device) => device.id === id);
}

function listDevices(setup: FencingSetup, level: readonly string[]): readonly ConfiguredDevice[] {
  return level.flatMap((id) => findDevice(setup, id) ?? []);
}

/** `fence_kdump` succeeds only while a kernel writes its dump. So a level with it fails after each other kind of failure. */
function canSwitchOff(level: readonly ConfiguredDevice[]): boolean {
  const hasSwitch = level.some((device) => device.agent !== 'fence_watchdog' && cutsPower(device));
  return hasSwitch && !level.some(({ agent }) => agent === 'fence_kdump');
}

/** Returns the finding for a device that Pacemaker has been told not to use. */
export function reportDistrust(record: Distrust): Finding {
  const remedy = advise('Reset the BMC if it is faulty, or correct the device. See', 'gnt-ha why GNH389');
  return { ...critical(`${describeDistrust(record)}, so it does not count`, remedy), isDistrust: true };
}

function describeMissing(
  { setup, distrusted, silenceRemedy }: FencingFacts,
  name: string,
  silent: readonly string[],
): Finding {
  const banned = distrusted.find(({ device }) =>
    listDevices(setup, [device]).some((found) => maySwitchNode(found, name)),
  );
  if (banned !== undefined) return reportDistrust(banned);

  return silent.length > 0
    ? unknown(
        `the fencer of ${listSome(silent)} did not report whether it could fence ${name}`,
        silenceRemedy ?? advise('Run there', 'systemctl status pacemaker'),
      )
    : critical(`no other member has a fence device, or a complete level, for ${name}`, [
        ...advise('If one is disabled or banned', 'gnt-ha resume'),
        ...advise('To add one', 'gnt-ha setup --fence AGENT --user NAME --password-file FILE'),
      ]);
}

/** A fencing asks for the status, switches, and asks again. */
const CALLS_PER_FENCING = 3;

function assessTrials(
  { setup, readiness, silenceRemedy }: FencingFacts,
  name: string,
  id: string,
  failing: readonly string[],
): Finding | undefined {
  const device = findDevice(setup, id);
  if (device === undefined || device.agent === 'fence_watchdog') return undefined;
  const trials = [...readiness].flatMap(([by, answer]) =>
    answer.trials.flatMap(({ target, device: tried, result }) =>
      target === name && tried === id && !failing.includes(by) ? [{ by, result }] : [],
    ),
  );
  if (trials.length === 0) {
    return unknown(
      `no other node has tested ${id}`,
      silenceRemedy ?? advise('Test it', `gnt-ha rehearse ${name}`),
    );
  }
  const errors = trials.flatMap(({ by, result }) => (result.kind === 'no-answer' ? [{ by, ...result }] : []));
  const [error] = errors;
  if (error !== undefined) {
    const assess = errors.length === trials.length ? critical : warning;
    const text = `${id} does not answer ${error.by}: ${error.message}`;
    return {
      ...assess(text, advise('Check its network, address and password')),
      cause: { key: error.message, subject: id },
    };
  }
  if (trials.some(({ result }) => result.kind === 'off') && !cutsPower(device)) {
    return unknown(`${id} says that ${name} is cut off already`, CORRECT_DEVICE);
  }
  const { options } = aimAt(device, name);
  const waitSeconds = (Number(options.delay) || 0) + (Number(options.power_wait) || 0) + POWER_WAIT_SECONDS;
  const callMs = Math.min(...trials.map(({ result }) => (result.kind === 'on' ? result.durationMs : 0)));
  const neededSeconds = Math.ceil(waitSeconds + (CALLS_PER_FENCING * callMs) / 1_000);
  return neededSeconds <= device.timeoutSeconds
    ? undefined
    : critical(
        `${id} needs about ${neededSeconds} s, but Pacemaker waits only ${device.timeoutSeconds} s`,
        advise(
          'Raise stonith-timeout (fencing-timeout since Pacemaker 3.0.2), or pcmk_off_timeout of the device',
        ),
      );
}

/** `fence_ipmilan` waits this long after it has switched. */
const POWER_WAIT_SECONDS = 2;

/** Pacemaker tries the next device if one fails. So one that works makes the others a delay. */
function joinAnswers(answers: readonly (Finding | undefined)[]): Finding | undefined {
  const worst = findWorst(answers);
  const isOneWorking = answers.some((answer) => answer === undefined || answer.status === 'warning');
  return worst?.status === 'critical' && isOneWorking ? { ...worst, status: 'warning' } : worst;
}
