// Types a command in the real shells, and lets them complete it.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

/** zsh completes only on a terminal, so another zsh types into one. */
const ZSH = `
zmodload zsh/zpty
zpty shell 'TERM=dumb zsh -f -i'
zpty -w shell 'PS1=; autoload -U compinit && compinit -u; echo ready'
zpty -r shell output '*ready*ready*'
zpty -w -n shell $'gnt-ha sta\\t'
zpty -r shell output '*status*'
print -r -- "$output"
`;

for (const [shell, script] of [
  ['fish', 'complete -C "gnt-ha sta"'],
  ['zsh', ZSH],
] as const) {
  it(`${shell} completes the commands of gnt-ha`, { skip: needsRoot }, async () => {
    const options = { agents: true, tools: ['fish', 'zsh'] };
    const { stdout } = await runInLayer(['timeout', '20', shell, '-c', script], options);
    assert.match(stdout, /status/);
  });
}
