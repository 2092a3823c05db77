// The software bill of materials (SBOM): the third-party code in the binary, for vulnerability scanners.

import lockfile from '../../package-lock.json' with { type: 'json' };

/** Installed path of the SBOM, relative to `/`. */
export const SBOM_FILE = 'usr/share/doc/ganeti-ha/sbom.cdx.json';

/** Entries of `process.versions` that number an interface or a data set instead of a library. */
const NOT_LIBRARIES = ['cldr', 'modules', 'napi', 'tz', 'unicode'];

/** Vendor and product in the National Vulnerability Database. */
const CPE_NAMES: Readonly<Record<string, string>> = { node: 'nodejs:node.js', openssl: 'openssl:openssl' };

/**
 * Returns a CycloneDX document of the bundled npm packages, and of the running Node.js, from which the binary is made.
 * It has no timestamp, so that packing twice gives the same package.
 */
export function billOfMaterials(version: string, bundledPackages: readonly string[]): string {
  const document = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { type: 'application', name: 'ganeti-ha', version } },
    components: [...describeRuntime(), ...bundledPackages.flatMap(describePackage)],
  };
  return `${JSON.stringify(document, undefined, 2)}\n`;
}

function describeRuntime(): object[] {
  return Object.entries(process.versions)
    .filter(([name, version]) => version && !NOT_LIBRARIES.includes(name))
    .map(([name, version]) => ({
      type: name === 'node' ? 'platform' : 'library',
      name,
      version,
      cpe: CPE_NAMES[name] && `cpe:2.3:a:${CPE_NAMES[name]}:${version}:*:*:*:*:*:*:*`,
    }));
}

function describePackage(name: string): object[] {
  const copies = Object.entries<{ version: string; dev?: boolean }>(lockfile.packages).filter(
    ([path, { dev }]) => path.endsWith(`node_modules/${name}`) && !dev,
  );
  if (copies.length === 0) {
    throw new Error(`${name} is bundled, but is not a dependency in package-lock.json`);
  }
  return copies.map(([, { version }]) => ({
    type: 'library',
    name,
    version,
    purl: `pkg:npm/${name.replace('@', '%40')}@${version}`,
  }));
}
