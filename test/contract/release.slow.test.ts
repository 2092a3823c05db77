// Makes a release as the workflow does. Then the real apt installs and upgrades from it, as docs/how-to/install.md says.

import assert from 'node:assert/strict';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { makePackage, newestRelease } from '../../packaging/deb/package.ts';
import { checksumOfPrograms } from '../../packaging/deb/programs-checksum.ts';
import { readText } from '../docs/project.ts';
import { extraLayer, packageLayer } from '../lab/layer/build.ts';
import { enterOverlay } from '../lab/layer/enter.ts';
import { projectDir } from '../lab/paths.ts';
import { needsRoot } from './needs-root.ts';

const { version, notes } = newestRelease();

const DEB = `ganeti-ha_${version}_amd64.deb`;

const RELEASE = `${process.execPath} /project/packaging/release/release.ts`;

/** Replaces the files that a publisher fills in, and the record, for the rest of a script. */
const AS_PUBLISHER = `
  mount --bind /mnt/keys/publisher.json /project/packaging/release/publisher.json
  mount --bind /mnt/keys/record.json /project/packaging/release/qualification.json
  mount --bind /mnt/keys/policy /project/SECURITY.md`;

const PUBLISHER = { repository: 'https://example.org/ganeti-ha', maintainer: 'A test <test@example.org>' };

const REPOSITORY = '/project/packaging/release/repository.sh';

const SIGN = 'RELEASE_KEY=$(cat /mnt/keys/secret) /project/packaging/release/sign.sh';

/** The root has no network but its loopback. So Debian's own sources are removed. */
const SERVE = `
  rm -f /etc/apt/sources.list /etc/apt/sources.list.d/* /etc/apt/apt.conf.d/*proxy*
  echo 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/99test
  cp -r /project/build/release /srv/release
  python3 -m http.server --bind 127.0.0.1 --directory /srv/release 8000 >/dev/null 2>&1 &
  URL=http://127.0.0.1:8000
  curl --silent --retry 30 --retry-delay 1 --retry-connrefused --output /dev/null $URL/Release`;

/** Returns the commands below a heading of a page, without the line that the reader fills in. */
function documented(page: string, heading: string): string {
  const section = readText(page).split(`\n## ${heading}\n`)[1]?.split('\n## ')[0] ?? '';
  const [, block = assert.fail(`no commands below "${heading}"`)] =
    /^```sh\n([^`]*)```$/m.exec(section) ?? [];
  return block.replace(/^URL=.*\n/m, '');
}

const INSTALL = documented('docs/how-to/install.md', 'Install from the apt repository');

const [, ...UPGRADE] =
  /Run `(.*?)` and `(.*?)` on one node at a time/.exec(readText('docs/how-to/install.md')) ?? assert.fail();

describe('a release', { skip: needsRoot }, () => {
  const folder = mkdtempSync(join(tmpdir(), 'release-test-'));
  const build = join(folder, 'build');

  /** Runs a script in a temporary root, and stops it at its first failure. Only `build` and /mnt/keys are kept. */
  const run = async (script: string): Promise<{ code: number; stdout: string; stderr: string }> => {
    const base = await packageLayer();
    const tools = await extraLayer([base], ['apt-utils', 'gnupg']);
    const modules = realpathSync(join(projectDir, 'node_modules'));
    return await enterOverlay(['bash', '-ec', script], {
      lower: [...tools.lower, ...base.lower],
      binds: [
        { source: projectDir, target: '/project' },
        { source: modules, target: modules },
        { source: join(projectDir, 'build'), target: '/mnt/built' },
        { source: build, target: '/project/build', readOnly: false },
        { source: folder, target: '/mnt/keys', readOnly: false },
      ],
      env: { DEBIAN_FRONTEND: 'noninteractive' },
      timeoutMs: 600_000,
      check: false,
    });
  };

  const succeed = async (script: string): Promise<string> => {
    const { code, stdout, stderr } = await run(script);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  };

  before(async () => {
    const record = {
      programs: checksumOfPrograms(await makePackage()),
      stages: { tests: { outcome: 'passed' } },
    };
    writeFileSync(join(folder, 'record.json'), JSON.stringify(record));
    writeFileSync(join(folder, 'publisher.json'), JSON.stringify(PUBLISHER));
    mkdirSync(build);
    await succeed(`
      cp -a /mnt/built/${DEB} /project/build
      gpg --batch --passphrase '' --quick-generate-key 'A test <test@example.org>' ed25519 sign never
      gpg --armor --export-secret-keys >/mnt/keys/secret
      gpg --list-keys | sed -n 's/^      /Release key fingerprint: /p' >/mnt/keys/policy
      ${AS_PUBLISHER}
      ${RELEASE} v${version}
      ${SIGN} /project/build/release /mnt/keys/policy`);
  });
  after(() => rmSync(folder, { recursive: true }));

  it('has the package, signed checksums, a signed repository and notes, but not the secret key', async () => {
    const names = [
      DEB,
      ...'InRelease Packages Release SHA256SUMS SHA256SUMS.asc ganeti-ha.asc sbom.cdx.json'.split(' '),
      'qualification.json',
    ];
    assert.deepEqual(readdirSync(join(build, 'release')).sort(), names.sort());
    assert.equal(
      readFileSync(join(build, 'release-notes.md'), 'utf8'),
      `${notes}\n\nThe URL for apt is ${PUBLISHER.repository}/releases/latest/download\n`,
    );
    assert.doesNotMatch(readFileSync(join(build, 'release/ganeti-ha.asc'), 'utf8'), /PRIVATE/);
    const checked = await succeed(
      `cd /project/build/release\n${documented('docs/how-to/install.md', 'Install a single file')}`,
    );
    assert.ok(checked.includes(`${DEB}: OK`), checked);
  });

  it('is installed by apt, and upgraded when the next one is published', async () => {
    const shown = await succeed(`${SERVE}
      {
        ${INSTALL}
        gnt-ha --version | sed -n 1p >&3
        dpkg-deb --raw-extract /srv/release/${DEB} /tmp/next
        sed -i 's/^Version: .*/Version: 99.0.0/' /tmp/next/DEBIAN/control
        rm /srv/release/${DEB}
        dpkg-deb --build -Znone /tmp/next /srv/release
        ${REPOSITORY} /srv/release
        ${SIGN} /srv/release /mnt/keys/policy
        ${UPGRADE.join('\n')}
      } 3>&1 >&2
      dpkg-query --show ganeti-ha`);
    assert.equal(shown, `ganeti-ha ${version}\nganeti-ha\t99.0.0\n`);
  });

  for (const [title, forge, refusal] of [
    [
      'its package was changed',
      `printf x | dd of=/srv/release/${DEB} bs=1 seek=9 conv=notrunc`,
      /Hash Sum mismatch/,
    ],
    ['its signature was removed', 'rm /srv/release/InRelease', /is not signed/],
  ] as const) {
    it(`is refused by apt if ${title}`, async () => {
      const { code, stdout, stderr } = await run(`${SERVE}\n${forge}\n${INSTALL}`);
      assert.equal(code, 100, stdout + stderr);
      assert.match(stdout + stderr, refusal);
    });
  }

  it('has the tested deb', async () => {
    await succeed(`cmp /mnt/built/${DEB} /project/build/release/${DEB}`);
  });

  it('is not made for the tag of another version', async () => {
    const { code, stderr } = await run(`${RELEASE} v0.0.1`);
    assert.equal(code, 1);
    assert.match(stderr, /^No release was made\.\nThe tag is "v0\.0\.1"/);
  });
});
