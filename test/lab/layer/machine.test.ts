// Tests when the lab uses the machine's own system, and when it installs a Debian of its own.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { checkSystem, debianMirror, type MachineFacts, readMachineFacts, releaseFor } from './machine.ts';

const DEBIAN_12 = `PRETTY_NAME="Debian GNU/Linux 12 (bookworm)"
NAME="Debian GNU/Linux"
VERSION_ID="12"
VERSION_CODENAME=bookworm
ID=debian
`;
const DEBIAN_13 = DEBIAN_12.replaceAll('12', '13').replaceAll('bookworm', 'trixie');
const UBUNTU =
  'PRETTY_NAME="Ubuntu 24.04.1 LTS"\nVERSION_ID="24.04"\nVERSION_CODENAME=noble\nID=ubuntu\nID_LIKE=debian\n';

const SOURCES = `Types: deb
# a comment
URIs: http://deb.debian.org/debian
Suites: bookworm bookworm-updates
Components: main
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: http://deb.debian.org/debian-security
Suites: bookworm-security
Components: main
`;

const status = (name: string, words: string): string =>
  `Package: ${name}\nStatus: ${words}\nPriority: required\nVersion: 1\n\n`;
const WELL = status('libc6', 'install ok installed') + status('gone', 'deinstall ok config-files');

const CLEAN: MachineFacts = {
  osRelease: DEBIAN_12,
  dpkgStatus: WELL,
  dpkgInterrupted: false,
  aptSources: ['', SOURCES],
  aptPreferences: [''],
};
const checkWith = (differences: Partial<MachineFacts>) =>
  checkSystem({ ...CLEAN, ...differences }, ['pacemaker', 'ganeti']);

describe('the lab uses the system of this machine', () => {
  const clean: Readonly<Record<string, Partial<MachineFacts>>> = {
    'when it is a clean Debian 12': {},
    'when it is a clean Debian 13': {
      osRelease: DEBIAN_13,
      aptSources: ['deb http://ftp.de.debian.org/debian/ trixie main contrib\n'],
    },
    'with the mirror list of a cloud image': {
      aptSources: [
        SOURCES.replace('http://deb.debian.org/debian\n', 'mirror+file:///etc/apt/mirrors/debian.list\n'),
      ],
    },
    'with a foreign repository that is disabled or has only sources': {
      aptSources: [
        `${SOURCES}\nTypes: deb\nEnabled: no\nURIs: https://deb.nodesource.com/node_20.x\nSuites: nodistro\nComponents: main\n`,
        '# deb https://packages.sury.org/php/ bookworm main\ndeb-src https://packages.sury.org/php/ bookworm main\n',
      ],
    },
    'with a preference for a package that the lab does not use': {
      aptPreferences: ['Package: nodejs\nPin: origin deb.nodesource.com\nPin-Priority: 600\n'],
    },
  };
  for (const [title, facts] of Object.entries(clean)) {
    it(title, () => assert.deepEqual(checkWith(facts), { kind: 'clean' }));
  }
});

describe('the lab installs its own Debian', () => {
  const unclean: Readonly<Record<string, readonly [Partial<MachineFacts>, string]>> = {
    'on Ubuntu': [{ osRelease: UBUNTU }, 'it is Ubuntu 24.04.1 LTS'],
    'on an older Debian': [
      { osRelease: DEBIAN_12.replaceAll('12', '11') },
      'it is Debian GNU/Linux 11 (bookworm)',
    ],
    'when the system is unknown': [{ osRelease: '' }, 'it is no Debian'],
    'when dpkg was interrupted': [{ dpkgInterrupted: true }, 'dpkg was interrupted'],
    'when a package is half-configured': [
      { dpkgStatus: WELL + status('tzdata', 'install ok half-configured') },
      'its package tzdata is half-configured',
    ],
    'when an essential package must be reinstalled': [
      {
        dpkgStatus:
          WELL + status('tzdata', 'install reinstreq installed').replace('\n', '\nEssential: yes\n'),
      },
      'its package tzdata has to be installed again',
    ],
    'when a package is on hold': [
      { dpkgStatus: WELL + status('libqb100', 'hold ok installed') },
      'its package libqb100 is held',
    ],
    'with Docker’s repository': [
      {
        aptSources: ['deb [arch=amd64] https://download.docker.com/linux/debian bookworm stable\n', SOURCES],
      },
      'its apt uses https://download.docker.com/linux/debian bookworm',
    ],
    'with a repository that has Debian’s suites and components': [
      { aptSources: [SOURCES, 'deb https://packages.sury.org/php/ bookworm main\n'] },
      'its apt uses https://packages.sury.org/php/ bookworm',
    ],
    'with the packages of another release': [
      { aptSources: [SOURCES, 'deb http://deb.debian.org/debian sid main\n'] },
      'its apt uses http://deb.debian.org/debian sid',
    ],
    'with the installation disc': [
      { aptSources: ['deb cdrom:[Debian_12]/debian bookworm main\n'] },
      'its apt uses cdrom:[Debian_12]/debian bookworm',
    ],
    'with a pin on all packages': [
      { aptPreferences: ['Explanation: mixed\nPackage: *\nPin: release a=testing\nPin-Priority: 900\n'] },
      'its apt has preferences for *',
    ],
    'with a pin on one of the lab’s packages': [
      { aptPreferences: ['Package: corosync pacemaker\nPin: version 2.0*\nPin-Priority: 1001\n'] },
      'its apt has preferences for pacemaker',
    ],
  };
  for (const [title, [facts, message]] of Object.entries(unclean)) {
    it(title, () => assert.deepEqual(checkWith(facts), { kind: 'unclean', reason: message }));
  }

  it('with the release and mirror of the machine, or Debian 12 and the default mirror', () => {
    assert.equal(releaseFor({ osRelease: DEBIAN_13 }), 'trixie');
    assert.equal(releaseFor({ osRelease: UBUNTU.replace('24.04"', '13"') }), 'bookworm');
    const docker = 'deb https://download.docker.com/linux/debian bookworm stable\n';
    assert.equal(
      debianMirror({ aptSources: [docker, 'deb http://mirror.example/debian bookworm main\n'] }),
      'http://mirror.example/debian',
    );
    assert.equal(debianMirror({ aptSources: [docker] }), 'http://deb.debian.org/debian');
  });
});

it('the system files of this machine can be parsed', () => {
  const facts = readMachineFacts();
  assert.match(facts.osRelease, /^ID=/m);
  assert.match(facts.dpkgStatus, /^Package: dpkg$/m);
  assert.notEqual(facts.aptSources.join(''), '');
});
