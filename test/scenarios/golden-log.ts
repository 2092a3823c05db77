// Reduces the log of a scenario to what a reviewer should compare: events, reason codes and the end state.

import type { ScenarioFile } from '../simulator/scenario/scenario-file.ts';

/** Lines that follow from others, or from the section `expected`. */
const NOISE = /^(?:job \d+ success|event: \S+ job-ended .*outcome=success|offline: .*; drained: |$)/;

/** Steps of the simulated programs that matter only for their time. A log with times has them. */
const STEPS =
  /^(?:corosync: ring |pacemaker: DC$|fencing: \w+ \S+ requested$|master-failover started$|(?:no longer )?candidate: )/;

/** The end state of the master role, if all agree with the section `expected`. */
const ONE_MASTER = /^master role: (\S+); luxid: \1; by configuration: \1(?:\.lab\.test)?$/;

/** Each has the part of a line that stays, and then the sentence that ganeti-ha has written for people. */
const SENTENCES = [
  /^(event: .*?)(?: -- (.*))?$/,
  /^(gnt-ha: exit \d+)$/,
  /^(message \w+|ganeti-shutdown|job N (?:error|canceled)): (.*)$/,
  /^(gnt-ha:|info:|warning:|error:|\|) ?(.*)$/,
];

/** A line that begins with one of these says nothing without a sentence or a code. */
const PREFIX_ONLY = /^(?:gnt-ha:|info:|warning:|error:|\|)$/;

/** The messages of ganeti-ha are put together from clauses, and these stand between them. */
const BETWEEN_CLAUSES =
  /(?:[.;:,](?: +|$)|^)(?:and |but |GNH\d+ )?|[()|]| {2,}| -- |(?<= (?:until|since|by)) /;

const CODES = /GNH\d{3}/g;

interface Line {
  /** The host, and in a log with times the second. */
  readonly place: string;
  readonly head: string;
  readonly sentence: string;
}

function parseLine(line: string, hasTimes: boolean): Line | undefined {
  const [, seconds, host, rest = line] = /^ *([\d.]+) {2}(\S+) +(.*)$/.exec(line) ?? [];
  if (NOISE.test(rest) || ONE_MASTER.test(rest) || (!hasTimes && STEPS.test(rest))) return undefined;
  const second = hasTimes ? `${String(Math.floor(Number(seconds))).padStart(4)} ` : '';
  const place = host === undefined ? '' : `${second}${host.padEnd(2)} `;
  if (rest.startsWith('> ')) return { place, head: rest, sentence: '' };
  const text = withoutNumbers(rest);
  const [, head = text, sentence = ''] = SENTENCES.map((form) => form.exec(text)).find(Boolean) ?? [];
  // Pacemaker gets a shortened copy of a sentence that the agent has logged in full.
  const [, result, reason = ''] = /^(pacemaker: .* (?:degraded|failed: \d+)):? (.*)$/.exec(head) ?? [];
  if (result !== undefined) return { place, head: [result, ...listCodes(reason)].join(' '), sentence: '' };
  return { place, head, sentence };
}

function withoutNumbers(text: string): string {
  return text
    .replaceAll('.lab.test', '')
    .replaceAll(/(?:\d{4}-\d\d-\d\d[ T])?\d\d:\d\d(?::\d\d)?(?: UTC|Z)?/g, 'TIME')
    .replaceAll(/:\d{10}(:[a-z]+)?:[\d+]*/g, '$1')
    .replaceAll(/:\d{10}\b/g, '')
    .replaceAll(/ (?:job|blockingJob)=\d+/g, '')
    .replaceAll(/\b([Jj]obs?|ring) \d+(?:, \d+)*/g, '$1 N')
    .replaceAll(/\d+\.\d s\b/g, 'N s')
    .replace(/^(master-failover: exit \d+).*/, '$1');
}

function listCodes(text: string): readonly string[] {
  return [...new Set(text.match(CODES))];
}

function matchNames({ scenario: { cluster } }: ScenarioFile): RegExp {
  const names = [...cluster.hosts, ...cluster.instances.map(({ name }) => name)];
  return new RegExp(`\\b(?:${names.join('|')})\\b`, 'gi');
}

/** The wording of a clause is the same for all nodes, instances, numbers, tags and paths. */
function toWording(clause: string, names: RegExp): string {
  return clause
    .replaceAll(names, '#')
    .replaceAll(/\S*[\d:/]\S*/g, '#')
    .replaceAll(/#(?:(?: and)? #)+/g, '#');
}

/** The wordings that the reviewed log of a scenario holds. In a log each clause follows a bar. */
export function listHeldWordings(file: ScenarioFile): ReadonlySet<string> {
  const names = matchNames(file);
  const clauses = file.log.split('\n').flatMap((line) => line.split(' | ').slice(1));
  return new Set(clauses.map((clause) => toWording(clause, names)));
}

/**
 * What a sentence says apart from its wording. Of a row in a table that is each short cell, such as a state. Of another
 * line of a command it is the reason codes, and the names if there are several.
 */
function listFacts({ head, sentence }: Line, names: RegExp): readonly string[] {
  const codes = listCodes(sentence).filter((code) => !head.includes(code));
  if (head !== 'gnt-ha:') return codes;
  const cells = sentence.trim().split(/ {2,}/);
  // A row begins with a name, or with a result of `gnt-ha check` other than OK.
  const isRow = cells.length > 1 && /^(?:#|[A-Z]{3,})$/.test(toWording(cells[0] ?? '', names));
  const named = [...new Set(sentence.match(names))];
  const short = cells.filter((cell) => /^[\w-]+(?: [\w-]+)?$/.test(cell));
  return [...(isRow ? [short.join(', ')] : codes.length + named.length > 1 ? named : []), ...codes];
}

/**
 * `text`: the complete log of a run. One log is enough to hold a wording, so a clause is left out if `isHeldElsewhere`,
 * unless the reviewed log of this scenario has it too. It stands only at its first place.
 */
export function reduceLog(
  file: ScenarioFile,
  text: string,
  isHeldElsewhere: (wording: string) => boolean,
): string {
  const names = matchNames(file);
  const own = listHeldWordings(file);
  const shown = new Set(['', '#']);
  const isKept = (clause: string): boolean => {
    const wording = toWording(clause, names);
    const isFirst = !shown.has(wording);
    shown.add(wording);
    return isFirst && (own.has(wording) || !isHeldElsewhere(wording));
  };
  const format = (line: Line): readonly string[] => {
    const { place, head, sentence } = line;
    const clauses = sentence.split(BETWEEN_CLAUSES).map((clause) => clause.trim());
    const words = [...listFacts(line, names), ...clauses.filter(isKept).map((clause) => `| ${clause}`)];
    if (PREFIX_ONLY.test(head) && words.length === 0) return [];
    return [`${place}${[head === '|' ? 'message:' : head, ...words].join(' ')}\n`];
  };
  const lines = text.split('\n').flatMap((line) => parseLine(line, file.hasTimes) ?? []);
  return dropRepetitions(lines.flatMap(format), file).join('');
}

/** A success, or a line without content, goes without saying, unless its time matters. */
const USUAL =
  /^\S+ +(?:(?:gnt-ha|master-failover): exit 0|gnt-ha: TIME|ganeti-shutdown|pacemaker: \S+ member|master by configuration: \S+)\n/;

/** Leaves out the lines without a wording whose facts stand in another line, and the list of hosts if all are on. */
function dropRepetitions(lines: readonly string[], { scenario }: ScenarioFile): readonly string[] {
  const isBareWarning = (line: string) => / warning:(?: GNH\d+)+\n/.test(line);
  const others = lines.filter((line) => !isBareWarning(line)).join('');
  return lines.filter((line) => {
    if (isBareWarning(line)) return !listCodes(line).every((code) => others.includes(code));
    const [, node] = / decided (\S+) decision=offline\n/.exec(line) ?? [];
    if (node !== undefined) return !others.includes(` offline-submitted ${node} `);
    return !USUAL.test(line) && line !== `on: ${scenario.cluster.hosts.join(' ')}\n`;
  });
}
