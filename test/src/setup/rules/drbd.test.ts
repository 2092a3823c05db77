// In which order setup gives DRBD its handler and takes it away, and which settings of the site it keeps.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DRBD_HELPER_PATH } from '../../../../src/env/paths.ts';
import {
  type DrbdHandlerSetupFacts,
  FENCING_POLICY_OPTION as POLICY,
  planDisableFencePeerHandler,
  planEnableFencePeerHandler,
} from '../../../../src/setup/rules/drbd.ts';
import type { SetupStep } from '../../../../src/setup/rules/facts.ts';
import { facts } from './hosts.ts';

const ALL = facts({ h1: {}, h2: {}, h3: {} });

const NAMES = ALL.nodes.map(({ name }) => name);

/** The last node is offline. */
const FACTS = { ...ALL, offline: NAMES.slice(2) };

interface Given extends Partial<Omit<DrbdHandlerSetupFacts, 'parameters'>> {
  readonly helper?: string;
  readonly options?: string;
  /** Of the node group `far`. */
  readonly groupOptions?: string;
  readonly isEnabled?: false;
}

function drbdOf({
  helper = '/bin/true',
  options = '',
  groupOptions,
  isEnabled,
  ...rest
}: Given): DrbdHandlerSetupFacts {
  const ofGroups = groupOptions === undefined ? [] : [{ group: 'far', options: groupOptions }];
  const diskOptions = [{ group: undefined, options }, ...ofGroups];
  return {
    parameters: { isEnabled: isEnabled ?? true, helper, diskOptions },
    siteHelper: '/bin/true',
    hasProperty: false,
    ...rest,
  };
}

function formatStep(step: SetupStep): string {
  if ('command' in step) return `${step.nodes.join()}: ${step.command}`;
  return 'program' in step ? [step.program, ...step.args].join(' ') : assert.fail(step.text);
}

const PROPERTY = 'crm_attribute --type crm_config --set-name ganeti-ha-orders --name ganeti-ha-drbd-handler';
const onNodes = (task: string) =>
  `${NAMES.slice(0, 2).join()}: /usr/lib/ganeti-ha/ganeti-ha ganeti-drbd ${task}`;
const setHelper = (path: string) => `gnt-cluster modify --drbd-usermode-helper=${path}`;
const setOptions = (options: string) => `gnt-cluster modify --disk-parameters=drbd:disk-custom=${options}`;
const setGroup = (options: string) => `gnt-group modify --disk-parameters=drbd:disk-custom=${options} far`;

const SITE = '/usr/local/sbin/drbd-events';
const ARMED = { helper: DRBD_HELPER_PATH, options: POLICY, hasProperty: true };

type Case = readonly [title: string, given: Given, steps: readonly string[]];

describe('an armed setup', () => {
  const install = (site = '/bin/true') => [
    `${PROPERTY} --update ${site}`,
    onNodes('sync'),
    setHelper(DRBD_HELPER_PATH),
  ];
  const cases: readonly Case[] = [
    [
      'gives the online nodes the helper before Ganeti gives any device the policy',
      {},
      [...install(), setOptions(POLICY)],
    ],
    ['changes nothing the second time', ARMED, []],
    ['leaves a cluster without DRBD alone', { isEnabled: false }, []],
    [
      "passes the site's helper on to the nodes",
      { helper: SITE, siteHelper: SITE },
      [...install(SITE), setOptions(POLICY)],
    ],
    [
      "keeps the site's options, and protects their commas from Ganeti's parser",
      { options: '--cpu-mask=1,2 --al-extents 3389' },
      [...install(), setOptions(`--cpu-mask=1\\,2 --al-extents 3389 ${POLICY}`)],
    ],
    [
      'adds the policy to a group that has its own options',
      { ...ARMED, groupOptions: '--c-plan-ahead=0' },
      [setGroup(`--c-plan-ahead=0 ${POLICY}`)],
    ],
    ["leaves the site's own policy alone, also if it is the same", { helper: SITE, options: POLICY }, []],
    ['leaves the policy of one group alone', { groupOptions: '--fencing resource-only' }, []],
    [
      'goes on after an interruption before the change of the helper',
      { hasProperty: true },
      [...install(), setOptions(POLICY)],
    ],
    [
      'goes on after an interruption before the change of the options',
      { ...ARMED, options: '' },
      [setOptions(POLICY)],
    ],
    ['enables the handler again in a new Pacemaker cluster', { ...ARMED, hasProperty: false }, install()],
  ];
  for (const [title, given, steps] of cases) {
    it(title, () =>
      assert.deepEqual(planEnableFencePeerHandler(FACTS, drbdOf(given)).map(formatStep), steps),
    );
  }
});

describe('a setup that disarms', () => {
  const remove = (site = '/bin/true') => [`${PROPERTY} --delete`, onNodes('off'), setHelper(site)];
  const cases: readonly Case[] = [
    ['takes the policy from Ganeti before the nodes lose the helper', ARMED, [setOptions(''), ...remove()]],
    ['changes nothing without the handler', {}, []],
    [
      "restores the site's helper and options",
      {
        ...ARMED,
        siteHelper: SITE,
        options: `--cpu-mask=1,2 ${POLICY}`,
        groupOptions: `${POLICY} --c-plan-ahead=0`,
      },
      [setOptions('--cpu-mask=1\\,2'), setGroup('--c-plan-ahead=0'), ...remove(SITE)],
    ],
    ["leaves the site's own policy alone", { helper: SITE, options: POLICY }, []],
    [
      'goes on after an interruption, and while Pacemaker is stopped',
      { helper: DRBD_HELPER_PATH },
      remove().slice(1),
    ],
    ['undoes an armed setup that was interrupted', { hasProperty: true }, remove().slice(0, 2)],
  ];
  for (const [title, given, steps] of cases) {
    it(title, () =>
      assert.deepEqual(planDisableFencePeerHandler(FACTS, drbdOf(given)).map(formatStep), steps),
    );
  }
});
