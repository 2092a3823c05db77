// Makes `gnt-backup export` work in a lab, and take as long as a drill needs.

import { putScript } from './drills/node-faults.ts';
import type { Lab } from './lab.ts';

/**
 * A script that patches Ganeti to accept the name in the cluster certificate. Ganeti 3.1.0 expects the target
 * node's name there, so every export fails (lib/impexpd/__init__.py).
 */
const PATCH_TRANSFERS = `name=$(openssl x509 -noout -subject -in /var/lib/ganeti/server.pem | sed 's/.*CN *= *//')
  sed -i "s/% x509_cert_cn]/% '$name']/" /usr/share/ganeti/3*/ganeti/impexpd/__init__.py`;

/** Makes every later disk export on the host take the given time. */
export async function setExportSeconds(lab: Lab, host: string, seconds: number): Promise<void> {
  const script = `#!/bin/sh\nfor i in $(seq ${seconds}); do head -c 100k /dev/zero || exit 1; sleep 1; done\n`;
  await lab.exec(host, PATCH_TRANSFERS);
  await putScript(lab, host, '/usr/share/ganeti/os/noop/export', script);
}
