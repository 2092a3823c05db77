// Generates the bash completion of `gnt-ha`. Those for zsh and fish use it too.

import type { Command } from 'commander';
import { SUBCOMMANDS } from '../../src/cli/main.ts';
import type { Subcommand } from '../../src/cli/shared.ts';
import { REASON_CODE_DEFINITIONS } from '../../src/problems/reasons.ts';

/**
 * Returns shell code that prints the ordinary names in Ganeti's ssconf lists. The others must be left out,
 * because `compgen -W` expands its words, and would run an instance name such as `$(reboot)`.
 */
function listNames(...lists: readonly string[]): string {
  const files = lists.map((list) => `/var/lib/ganeti/ssconf_${list}_list`).join(' ');
  return `$(cat ${files} 2>/dev/null | grep -axE '[[:alnum:]_][[:alnum:]_.-]*')`;
}

const NAMES = listNames('node', 'instance');

/** Arguments of `compgen` for each kind of value, named as in the help. They use only local files, no network. */
const SOURCES: Readonly<Record<string, string>> = {
  node: `-W "${listNames('node')}"`,
  instance: `-W "${listNames('instance')}"`,
  // Those of `gnt-ha report` and `gnt-ha why`.
  name: `-W "${NAMES}"`,
  'NODE|INSTANCE|CODE': `-W "${NAMES} $([[ $cur == G* ]] && echo ${Object.keys(REASON_CODE_DEFINITIONS).join(' ')})"`,
  folder: '-d',
  path: '-f',
  file: '-f',
};

/** Generates the bash completion from the same command descriptions as the help of `gnt-ha`. It needs only bash. */
export function bashCompletion(): string {
  return `# bash completion for gnt-ha(8)
_gnt_ha() {
  local cur=\${COMP_WORDS[COMP_CWORD]} prev=\${COMP_WORDS[COMP_CWORD-1]} verb= word options= words= i
  # What follows "=" is a word of its own for bash.
  [[ $cur == "=" ]] && cur=
  [[ $prev == "=" ]] && prev=\${COMP_WORDS[COMP_CWORD-2]}
  for ((i = 1; i < COMP_CWORD; i++)); do
    word=\${COMP_WORDS[i]}
    case "$verb/$word" in
${paths(SUBCOMMANDS, '')
  .map(([path]) => `      ${quoted(path)}) verb=$verb/$word ;;\n`)
  .join('')}    esac
  done
  COMPREPLY=()
  case "$verb $prev" in
${paths(SUBCOMMANDS, '')
  .flatMap(([path, command]) => values(path, command))
  .join('')}  esac
  case "$verb" in
    '') words='${SUBCOMMANDS.map((verb) => verb.describe().name()).join(' ')}' options=--version ;;
${paths(SUBCOMMANDS, '')
  .map(([path, command, verb]) => offers(path, command, verb))
  .join('')}  esac
  if [[ $cur == -* ]]; then COMPREPLY=($(compgen -W "$options --help" -- "$cur"))
  else COMPREPLY+=($(compgen -W "$words" -- "$cur")); fi
}
complete -F _gnt_ha gnt-ha
`;
}

type Path = readonly [path: string, command: Command, verb: Subcommand];

/** Lists all commands and subcommands with their paths: `/status`, `/repair`, `/repair/status`. */
function paths(verbs: readonly Subcommand[], above: string): readonly Path[] {
  return verbs.flatMap((verb) => {
    const command = verb.describe();
    const path = `${above}/${command.name()}`;
    return [[path, command, verb] as const, ...paths(verb.subcommands ?? [], path)];
  });
}

/** Returns shell code that completes the values of options. There are no suggestions for free text. */
function values(path: string, command: Command): readonly string[] {
  return command.options
    .filter(({ required }) => required)
    .map(({ short, long, flags, argChoices }) => {
      const names = [short, long].flatMap((name) => (name === undefined ? [] : [quoted(`${path} ${name}`)]));
      const source = argChoices?.length ? `-W '${argChoices.join(' ')}'` : SOURCES[valueNameOf(flags)];
      const reply = source === undefined ? '' : `COMPREPLY=($(compgen ${source} -- "$cur")); `;
      return `    ${names.join('|')}) ${reply}return ;;\n`;
    });
}

function offers(path: string, command: Command, { subcommands: verbs = [] }: Subcommand): string {
  const options = command.options
    .filter(({ hidden }) => !hidden)
    .flatMap(({ short, long }) => [short, long])
    .filter((name) => name);
  const below = verbs.map((verb) => verb.describe().name());
  const source = SOURCES[command.registeredArguments[0]?.name() ?? ''];
  const words = source === undefined ? '' : ` COMPREPLY=($(compgen ${source} -- "$cur"));`;
  return `    ${quoted(path)}) options='${options.join(' ')}' words='${below.join(' ')}';${words} ;;\n`;
}

/** Returns the name of an option's value. Example: `file` for `--from <file>`. */
function valueNameOf(flags: string): string {
  return /[<[]([a-z-]+)/.exec(flags)?.[1] ?? '';
}

function quoted(words: string): string {
  return `'${words}'`;
}
