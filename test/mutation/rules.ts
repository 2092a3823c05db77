// The safety rules that `npm run mutation` changes, and the tests that must notice it.

/** Each decides whether a node is dead, who is master, or whether an instance or a copy of its data may be used. */
export const SAFETY_RULES = [
  'src/cluster/rules/{dead,node-state,fencing-proof,watchdog-proof,fencing-delay,quorum,votes}.ts',
  'src/permissions/rules/{table,context,observe-only}.ts',
  'src/master/rules/{start,stop,no-voting,follow}.ts',
  'src/nodes/rules/{offline,offline-limit}.ts',
  'src/instances/rules/{gate,instance-hook,mirror}.ts',
  'src/repair/rules/{decide,node-state,blocking-jobs}.ts',
  'src/maintenance/rules/recover.ts',
  'src/check/rules/faulty-fence-devices.ts',
  'src/drbd/rules/*.ts',
  'src/ceph/rules/owners.ts',
];

export const TESTS = [
  'test/src/{cluster,permissions,master,nodes,instances,repair,maintenance,drbd,ceph}/rules/*.test.ts',
  'test/src/check/rules/faulty-fence-devices.test.ts',
];

/** Each survivor would need seconds for the random tests, and minutes for the scenarios. So neither counts. */
export const LEFT_OUT = ['**/*.slow.test.ts', '**/*-properties.test.ts'];
