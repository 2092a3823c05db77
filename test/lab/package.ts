// The package of ganeti-ha that a lab installs.

import { resolve } from 'node:path';
import { makePackage } from '../../packaging/deb/package.ts';

/** Returns the absolute path of the package that `LAB_PACKAGE` names, or else builds one from the sources. */
export async function preparePackage(): Promise<string> {
  return resolve(process.env.LAB_PACKAGE ?? (await makePackage()));
}
