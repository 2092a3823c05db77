// Tests the words and the length of sentences in pages, comments and names.
// Administrators read these pages during incidents, and many of them in a foreign language.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { filesOf } from '../runner/files.ts';
import { listScenarios } from '../scenarios/folders.ts';
import { readText } from './project.ts';

const DOCUMENTS = ['README.md', 'CONTRIBUTING.md', ...filesOf('docs/**/*.md')];
const MAX_WORDS = 30;

/**
 * Home-made words, and what Ganeti, Pacemaker or plain English call the same thing. They are allowed in backquotes,
 * because programs may print them. Ordinary words do not belong here: who may not write "two masters" writes a riddle.
 */
const OLD_WORDS: Readonly<Record<string, string>> = {
  'brakes?': 'offline limit',
  'claimants?': 'self-proclaimed master',
  'corpses?': 'dead node',
  'fore(?:cast|see|told)\\w*': 'predict',
  'ledgers?': 'event log',
  'mute|unheard': 'offline member or excluded voter',
  'outvot\\w+': 'replaced as master',
  owed: 'unconfirmed',
  patience: 'timeout',
  'storms?': 'mass failure',
  'story|stories': 'scenario',
  'sweeps?': 'pass',
  'taken? back|takes back': 'set online',
  '(?:un)?sound': 'healthy or justified',
};

/** Splits a page into sentences, without code blocks. Code inside a sentence counts as one word. */
function sentencesOf(text: string): readonly string[] {
  const prose = text
    .replaceAll(/^```[\s\S]*?^```$/gm, '\n\n')
    .replaceAll(/^ {4}.*$/gm, '\n\n')
    .replaceAll(/<!--.*?-->/g, '')
    .replaceAll(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .replaceAll(/`[^`]*`/g, 'CODE');
  return prose.split(/\n\s*\n|\n(?=[-|#]|\d+\. )|\|/).flatMap((block) =>
    block
      .replaceAll(/\s+/g, ' ')
      .trim()
      .split(/(?<=[.!?:]) /),
  );
}

function wordsIn(sentence: string): number {
  return sentence.split(' ').filter((word) => /[\p{L}\d]/u.test(word)).length;
}

const PATTERNS = Object.entries(OLD_WORDS).map(([old, word]) => ({
  old: new RegExp(`\\b(?:${old})\\b`, 'i'),
  word,
}));

function better(text: string): readonly string[] {
  return PATTERNS.flatMap(({ old, word }) => (old.test(text) ? [`better "${word}": ${text}`] : []));
}

for (const document of DOCUMENTS) {
  describe(document, () => {
    const sentences = sentencesOf(readText(document));

    it(`has no sentence of more than ${MAX_WORDS} words`, () => {
      assert.deepEqual(
        sentences.filter((sentence) => wordsIn(sentence) > MAX_WORDS),
        [],
      );
    });

    it("uses the field's words", () => {
      assert.deepEqual(sentences.flatMap(better), []);
    });
  });
}

/** Returns all comments, without the code in backquotes. */
function commentsOf(source: string): readonly string[] {
  const found = source.match(/\/\*\*[\s\S]*?\*\/|(?:^ *\/\/.*\n)+/gm) ?? [];
  return found.map((comment) =>
    comment.replaceAll(/^ *(?:\/\*\*|\*|\/\/) ?/gm, '').replaceAll(/`[^`]*`/g, 'CODE'),
  );
}

/** Returns the names that a module declares, as separate words. */
function namesOf(source: string): readonly string[] {
  const found = source.matchAll(/\b(?:function|const|let|interface|type|class|readonly) (\w+)/g);
  return [...found].map(([, name = '']) => name.replaceAll(/_|(?<=[a-z])(?=[A-Z])/g, ' '));
}

describe('the code', () => {
  const simulator = 'test/simulator/{world,pacemaker,ganeti,scenario}/**/*.ts';
  for (const file of filesOf('src/**/*.ts', 'agents/*.ts', 'ocf-metadata/parameters.ts', simulator))
    it(`${file} uses the field's words, and short sentences in comments`, () => {
      const source = readText(file);
      const comments = commentsOf(source);
      const texts = [file, ...comments, ...namesOf(source)];
      assert.deepEqual(
        texts.flatMap((text) => better(text.replaceAll(/\s+/g, ' '))),
        [],
      );
      assert.deepEqual(
        comments.flatMap(sentencesOf).filter((sentence) => wordsIn(sentence) > MAX_WORDS),
        [],
      );
    });
});

describe('the tests', () => {
  for (const folder of [
    'bench',
    'campaign',
    'contract',
    'lab',
    'luxi-cluster',
    'packaging',
    'programs',
    'runner',
    'scenarios',
    'simulator',
    'src',
    'vagrant',
  ])
    it(`test/${folder} uses the field's words`, () => {
      const texts = filesOf(`test/${folder}/**/*.ts`).flatMap((file) => {
        const source = readText(file);
        return [file, ...commentsOf(source), ...namesOf(source)];
      });
      assert.deepEqual(
        texts.flatMap((text) => better(text.replaceAll(/\s+/g, ' '))),
        [],
      );
    });
});

it("the titles of the scenarios use the field's words", () => {
  const titles = listScenarios().map(({ name }) => name);
  assert.deepEqual(
    titles.flatMap((title) => better(title.replaceAll('-', ' '))),
    [],
  );
});
