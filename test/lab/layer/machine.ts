// Decides whether the lab can use the machine's own system.

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The contents of the machine's files that decide it. */
export interface MachineFacts {
  readonly osRelease: string;
  readonly dpkgStatus: string;
  /** dpkg was killed. apt refuses all work until `dpkg --configure -a`. */
  readonly dpkgInterrupted: boolean;
  readonly aptSources: readonly string[];
  readonly aptPreferences: readonly string[];
}

interface Source {
  readonly uri: string;
  readonly suites: readonly string[];
  readonly components: readonly string[];
}

const DEFAULT_MIRROR = 'http://deb.debian.org/debian';

/** Whether the lab can use a system. `reason` says why its packages cannot be installed, or would not be Debian's own. */
export type Cleanness = { readonly kind: 'clean' } | { readonly kind: 'unclean'; readonly reason: string };

/** Only a Debian 12 or 13 can be clean. `wanted`: the lab's packages. */
export function checkSystem(facts: MachineFacts, wanted: readonly string[]): Cleanness {
  const os = variables(facts.osRelease);
  if (os.get('ID') !== 'debian' || !['12', '13'].includes(os.get('VERSION_ID') ?? '')) {
    return { kind: 'unclean', reason: `it is ${os.get('PRETTY_NAME') ?? 'no Debian'}` };
  }
  if (facts.dpkgInterrupted) return { kind: 'unclean', reason: 'dpkg was interrupted' };
  const codename = os.get('VERSION_CODENAME') ?? '';
  const foreign = sourcesIn(facts.aptSources).filter((source) => !isDebians(source, codename));
  const [reason] = [
    ...packageProblems(facts.dpkgStatus),
    ...foreign.map(({ uri, suites }) => `its apt uses ${uri} ${suites.join(' ')}`),
    ...harmfulPins(facts.aptPreferences, wanted).map((name) => `its apt has preferences for ${name}`),
  ];
  return reason === undefined ? { kind: 'clean' } : { kind: 'unclean', reason };
}

/** Returns the release for the lab's own root. It is trixie on Debian 13, otherwise bookworm. */
export function releaseFor({ osRelease }: Pick<MachineFacts, 'osRelease'>): 'bookworm' | 'trixie' {
  const os = variables(osRelease);
  return os.get('ID') === 'debian' && os.get('VERSION_ID') === '13' ? 'trixie' : 'bookworm';
}

/** Returns the Debian mirror that the machine uses, or Debian's own. */
export function debianMirror({ aptSources }: Pick<MachineFacts, 'aptSources'>): string {
  const known = sourcesIn(aptSources).find(
    ({ uri, components }) => /^https?:.*\/debian\/?$/.test(uri) && components.includes('main'),
  );
  return known?.uri ?? DEFAULT_MIRROR;
}

export function machineFacts(): MachineFacts {
  const read = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8') : '');
  const list = (dir: string): readonly string[] => (existsSync(dir) ? readdirSync(dir) : []);
  // apt ignores files with other names.
  const parts = (dir: string, name: RegExp): readonly string[] =>
    list(dir)
      .filter((file) => name.test(file))
      .map((file) => read(join(dir, file)));
  return {
    osRelease: read('/etc/os-release'),
    dpkgStatus: read('/var/lib/dpkg/status'),
    dpkgInterrupted: list('/var/lib/dpkg/updates').some((name) => /^\d+$/.test(name)),
    aptSources: [
      read('/etc/apt/sources.list'),
      ...parts('/etc/apt/sources.list.d', /^[\w.-]+\.(list|sources)$/),
    ],
    aptPreferences: [read('/etc/apt/preferences'), ...parts('/etc/apt/preferences.d', /^[\w-]+(\.pref)?$/)],
  };
}

/** Reads lines `NAME=value` and `NAME="value"`. */
function variables(text: string): ReadonlyMap<string, string> {
  const pairs = text.matchAll(/^(\w+)="?(.*?)"?$/gm);
  return new Map([...pairs].map(([, name = '', value = '']) => [name, value]));
}

/** Reads records of lines `Name: value`. A blank line separates two records. */
function records(text: string): readonly ReadonlyMap<string, string>[] {
  return text
    .replaceAll(/^#.*\n?/gm, '')
    .split(/\n\s*\n/)
    .map((record) => {
      const fields = record.matchAll(/^([\w-]+):[ \t]*(.*(?:\n[ \t].*)*)/gm);
      return new Map([...fields].map(([, name = '', value = '']) => [name, value.trim()]));
    });
}

function words(text = ''): readonly string[] {
  return text.split(/\s+/).filter((word) => word !== '');
}

/** Reads both formats of apt. Repositories of source packages do not matter. */
function sourcesIn(files: readonly string[]): readonly Source[] {
  return files.flatMap((text) => {
    const lines = text.matchAll(/^deb\s+(?:\[[^\]]*\]\s*)?(\S+)\s+(\S+)(.*)$/gm);
    const old = [...lines].map(([, uri = '', suite = '', rest]) => ({
      uri,
      suites: [suite],
      components: words(rest),
    }));
    const stanzas = records(text).filter(
      (stanza) => words(stanza.get('Types')).includes('deb') && stanza.get('Enabled') !== 'no',
    );
    const suitesOf = (stanza: ReadonlyMap<string, string>) => ({
      suites: words(stanza.get('Suites')),
      components: words(stanza.get('Components')),
    });
    return [
      ...old,
      ...stanzas.flatMap((stanza) => words(stanza.get('URIs')).map((uri) => ({ uri, ...suitesOf(stanza) }))),
    ];
  });
}

/** A mirror of Debian may have any host name, but its folders have Debian's names. */
function isDebians({ uri, suites, components }: Source, codename: string): boolean {
  return (
    !uri.startsWith('cdrom:') &&
    /\/debian[^/]*\/?$/.test(uri) &&
    components.includes('main') &&
    // `stable` will be another release one day.
    suites.every((suite) => suite.startsWith(codename))
  );
}

/**
 * Describes each package that is on hold or not installed correctly. Other fields, such as `Essential`, may come before
 * `Status`.
 */
function* packageProblems(status: string): Generator<string> {
  for (const [, name, selection, flag, state] of status.matchAll(
    /^Package: (\S+)\n(?:\w+: .*\n)*?Status: (\S+) (\S+) (\S+)$/gm,
  )) {
    if (selection === 'hold') {
      yield `its package ${name} is held`;
    } else if (flag !== 'ok') {
      yield `its package ${name} has to be installed again`;
    } else if (!['installed', 'config-files', 'not-installed'].includes(state ?? '')) {
      yield `its package ${name} is ${state}`;
    }
  }
}

/** A preference is harmless if it names a single package that the lab does not install. */
function harmfulPins(files: readonly string[], wanted: readonly string[]): readonly string[] {
  const pinned = files.flatMap(records).flatMap((stanza) => words(stanza.get('Package')));
  return pinned.filter((name) => wanted.includes(name) || /[*?/:]/.test(name));
}
