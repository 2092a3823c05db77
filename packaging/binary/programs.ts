// Where the binary and its symbolic links are installed.

/** Installed path of the binary, relative to `/`. */
export const BINARY = 'usr/lib/ganeti-ha/ganeti-ha';

/** Symbolic links to the binary. agents/main.ts selects the program by the name of the link. */
export const PROGRAMS: readonly string[] = [
  'usr/lib/ganeti-ha/ganeti-shun',
  'usr/lib/ocf/resource.d/ganeti/ganeti-master',
  'usr/lib/ocf/resource.d/ganeti/ganeti-master-promotable',
  'usr/lib/ocf/resource.d/ganeti/ganeti-node',
  'usr/sbin/fence_ganeti',
  'usr/sbin/ganeti-maintd',
  'usr/sbin/gnt-ha',
];
