// The fixes that are taken out again, and the failures that the histories must then find.

interface Variant {
  /** Its file in this folder. */
  readonly name: string;
  /** Paths below src/. */
  readonly replaces: readonly string[];
  /** The part of the default run in which to look. */
  readonly cluster: string;
  readonly scope: string;
  readonly finds: RegExp;
}

export const VARIANTS: readonly Variant[] = [
  {
    name: 'trusts-a-returning-master',
    replaces: [
      'cluster/rules/config-forks.ts',
      'master/rules/follow.ts',
      'master/rules/status.ts',
      'master/rules/no-voting.ts',
    ],
    cluster: '2-armed',
    scope: 'power',
    finds: /^invariant 9: /m,
  },
  {
    name: 'does-not-follow',
    replaces: ['master/rules/follow.ts'],
    cluster: '2-armed',
    scope: 'power',
    finds: /^(advice|invariant \d+): /m,
  },
  {
    name: 'claims-no-votes',
    replaces: ['master/failover.ts'],
    cluster: '3-armed',
    scope: 'power',
    finds: /^prediction: /m,
  },
  {
    name: 'has-no-gate-without-pacemaker',
    replaces: ['instances/gate.ts'],
    cluster: '3-armed',
    scope: 'gate',
    finds: /^invariant 9: /m,
  },
  {
    name: 'lets-jobs-outlive-their-master',
    replaces: ['ganeti/changes/jobs.ts'],
    cluster: '3-observing',
    scope: 'jobs',
    finds: /^invariant 9: /m,
  },
  {
    name: 'reports-no-fork',
    replaces: ['cluster/rules/config-forks.ts'],
    cluster: '2-armed',
    scope: 'power',
    finds: /^advice: /m,
  },
  {
    name: 'switches-no-node-on',
    replaces: ['nodes/rules/power-on.ts'],
    cluster: '3-armed',
    scope: 'power-on',
    finds: /^outage: /m,
  },
];
