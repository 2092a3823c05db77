// The code that the nightly mutation run changes: it computes the inputs of the safety rules, or carries out their
// decisions.

interface Folder {
  /** The files to mutate, as a pattern for their names in `src/FOLDER`, without the extension. */
  readonly sources: string;
  /** The tests that must notice it, as a pattern for their names in `test/src/FOLDER`. Each takes milliseconds. */
  readonly tests: string;
}

/** The callers of the safety rules, by their folder in `src`. */
export const CALLERS: Readonly<Record<string, Folder>> = {
  drbd: {
    sources: '*',
    tests: '*',
  },
  permissions: {
    sources: '*',
    tests: '*',
  },
  cluster: {
    sources: '{observe,delay-fencing,permission-context,power,peers}',
    tests: '{snapshot,delay-fencing,permission-context,power,peers}',
  },
  nodes: {
    sources: '{offline,missing,stop-master-daemons}',
    tests: '{offline,missing,stop-master-daemons}',
  },
  master: {
    sources: '{failover,no-voting,follow,stop-daemons}',
    tests: '{failover,skip-vote,follow,stop-daemons}',
  },
  instances: {
    sources: '{ask-nodes,observe,gate,instance-hook,migrations,reconcile}',
    tests: '{ask-nodes,observe-nodes,observe-jobs,gate,instance-hook,migrations,reconcile}',
  },
  repair: {
    sources: '{load,submit}',
    tests: '{load-facts,submit,submit-order}',
  },
  maintenance: {
    sources: 'recover',
    tests: 'recover',
  },
};
