// Examples of /etc/default/ganeti that ganeti-ha must understand or refuse.

import { GANETI_DEFAULTS_BLOCK } from '../../../src/master/defaults.ts';

/** Possible contents of /etc/default/ganeti that ganeti-ha must read in the same way as systemd. */
export const UNDERSTOOD: readonly string[] = [
  '',
  'LUXID_ARGS="-d"\n',
  "LUXID_ARGS='-d  --syslog=yes'",
  'LUXID_ARGS=-d --syslog=yes\n',
  'LUXID_ARGS=-d\nLUXID_ARGS=--syslog=only\n',
  'LUXID_ARGS=-d\nLUXID_ARGS=\n',
  'export LUXID_ARGS=-d\n',
  '  LUXID_ARGS = "-d"  \n',
  '#LUXID_ARGS="-d"\n;LUXID_ARGS=-d\n# it is not set\n',
  "# don't\nLUXID_ARGS=-d\n",
  '\r\nLUXID_ARGS=-d\r\n',
  // The block may be left from a time when the host had no systemd units.
  `LUXID_ARGS="-d"\n${GANETI_DEFAULTS_BLOCK}`,
];

/** Contents that ganeti-ha must reject. It would read them differently from systemd, or lose quotes. */
export const REFUSED: readonly string[] = [
  'LUXID_ARGS="-d" # debug\n',
  'LUXID_ARGS="-d\n',
  'LUXID_ARGS="-d \\\n --syslog=yes"\n',
  '# one \\\nLUXID_ARGS=-d\n',
  'OTHER="\nLUXID_ARGS=-d\n"\n',
];
