// npm run vagrant -- COMMAND: the Vagrant lab on a computer without Vagrant. All tools are in the lab's layers.

import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { layerWith, packageLayer, readPackages } from '../lab/layer/build.ts';
import { enterOverlay } from '../lab/layer/enter.ts';
import { buildDebianRoot, DEBIAN_RELEASES } from '../lab/layer/own-root.ts';
import { preparePackage } from '../lab/package.ts';
import { projectDir, vagrantDir } from '../lab/paths.ts';

const USAGE = `usage, as root: npm run vagrant -- COMMAND

  box                 make a box for libvirt from Debian's packages; \`vagrant up\` then downloads nothing
  validate            check the Vagrantfile for libvirt and VirtualBox
  emulated            vagrant up, the demo, vagrant destroy: without KVM, and with a libvirt of its own
  watchdog            the drills with sbd and a watchdog device, in such machines
  emulated COMMAND... run another command with that libvirt

LAB_DEBIAN=12 selects Debian 12 for the machines. The default is 13.
LAB_PACKAGE names a package to test instead of building one.`;

const CACHE = join(projectDir, '.cache', 'vagrant');

/** What makes a root boot, and what box.sh needs. */
const BOX_PACKAGES = [
  'linux-image-amd64',
  'initramfs-tools',
  'zstd',
  'systemd-sysv',
  'dbus',
  'udev',
  'sudo',
  'ifupdown',
  'isc-dhcp-client',
  'e2fsprogs',
  'fdisk',
  'grub-pc-bin',
  'qemu-utils',
];

const VAGRANT_PACKAGES = [
  'vagrant',
  'vagrant-libvirt',
  'iproute2',
  'libvirt-daemon-system',
  'libvirt-clients',
  'qemu-system-x86',
  'qemu-utils',
  'dnsmasq-base',
  'iptables',
  'openipmi',
  'procps',
];

const HOUR_MS = 3_600_000;

async function makeBox(release: string, box: string, work: string): Promise<void> {
  process.env.LAB_BASE = await buildDebianRoot(release);
  const packages = readPackages(join(vagrantDir, 'machine', 'packages.txt'));
  const { lower } = await packageLayer([...packages, ...BOX_PACKAGES]);
  const binds = [
    { source: vagrantDir, target: '/mnt/vagrant' },
    { source: work, target: '/mnt/work', readOnly: false },
  ];
  await enterOverlay(['/mnt/vagrant/box.sh', '/mnt/work'], { lower, binds, timeoutMs: HOUR_MS });
  renameSync(join(work, 'box'), box);
  console.log(box);
}

/**
 * Runs a command in the project, in a root with Vagrant and libvirt. A real Vagrant lab of this project stays
 * untouched.
 *
 * @param deb The package that the machines install, if the command starts any.
 */
async function runWithLibvirt(argv: readonly string[], work: string, deb?: string): Promise<number> {
  // Always the same Vagrant and libvirt, whatever this computer has.
  process.env.LAB_BASE = await buildDebianRoot('trixie');
  const { lower } = await layerWith(VAGRANT_PACKAGES);
  const own = { state: 'test/vagrant/.vagrant', lab: '.lab/vagrant' };
  const binds = [{ source: projectDir, target: '/project', readOnly: false }];
  for (const [name, path] of Object.entries(own)) {
    mkdirSync(join(work, name));
    binds.push({ source: join(work, name), target: `/project/${path}`, readOnly: false });
  }

  const settings = Object.entries(process.env).filter(([name]) => name.startsWith('LAB_'));
  const env = Object.fromEntries(settings.map(([name, value = '']) => [name, value]));
  if (deb !== undefined) {
    // The package may be outside the project, where the other root would not see it.
    binds.push({ source: dirname(deb), target: '/mnt/package', readOnly: true });
    env.LAB_PACKAGE = join('/mnt/package', basename(deb));
  }

  const options = { lower, binds, env, keep: work, cwd: '/project', show: true, check: false };
  const { code } = await enterOverlay(['test/vagrant/emulated.sh', ...argv], {
    ...options,
    timeoutMs: 24 * HOUR_MS,
  });
  const evidence = join(work, 'lab', 'evidence');
  if (existsSync(evidence)) cpSync(evidence, join(projectDir, own.lab, 'evidence'), { recursive: true });
  return code;
}

async function main([command = '', ...argv]: readonly string[]): Promise<number> {
  const debian = process.env.LAB_DEBIAN ?? '13';
  const release = DEBIAN_RELEASES[debian];
  if (
    !['box', 'validate', 'emulated', 'watchdog'].includes(command) ||
    release === undefined ||
    process.getuid?.() !== 0
  ) {
    console.error(USAGE);
    return 2;
  }
  mkdirSync(CACHE, { recursive: true });
  const work = mkdtempSync(join(CACHE, 'work-'));
  // Also after Ctrl-C, because the disks of the machines take gigabytes.
  process.on('exit', () => rmSync(work, { recursive: true, force: true }));
  process.on('SIGINT', () => process.exit(130));
  if (command === 'validate') return await runWithLibvirt(['test/vagrant/validate.sh'], work);
  const box = join(CACHE, `debian-${debian}.box`);
  if (command === 'box' || !existsSync(box)) await makeBox(release, box, work);
  if (command === 'box') return 0;

  const deb = await preparePackage();
  if (command === 'watchdog') {
    const drill = ['sh', 'packaging/with-setup.sh', 'node', 'test/vagrant/watchdog.drill.ts'];
    return await runWithLibvirt(drill, work, deb);
  }
  return await runWithLibvirt(argv.length === 0 ? ['test/vagrant/scenario.sh'] : argv, work, deb);
}

process.exitCode = await main(process.argv.slice(2));
