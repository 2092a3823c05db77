// The files of setup as people type them and editors save them. Each variant gives the same result as the clean
// file, or a message that names the cause.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { defineSetupCommand } from '../../../src/cli/setup-options.ts';
import { BMC_PASSWORD_FILE, FENCE_OPTIONS_FILE, SETUP_YAML_FILE } from '../../../src/env/paths.ts';
import { MAX_TYPED_FILE_BYTES } from '../../../src/env/typed-file.ts';
import { parseConfigFile } from '../../../src/setup/config-file.ts';
import { findConfigMistake } from '../../../src/setup/rules/config-values.ts';
import { listNotificationTargets } from '../../../src/setup/settings.ts';
import { FIRST_LINE, Site } from './sites.ts';

const CLEAN = readFileSync(join(import.meta.dirname, '../../fixtures/setup/setup.yaml'), 'utf8');

const change = (from: string | RegExp, to: string): string => {
  const text = CLEAN.replace(from, to);
  return text === CLEAN ? assert.fail(`the file has no ${from}`) : text;
};

const inUtf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');

describe('setup.yaml gives the same settings with', () => {
  for (const [title, content] of [
    ['a byte order mark', `\ufeff${CLEAN}`],
    ['CRLF', change(/\n/g, '\r\n')],
    ['no final line break', CLEAN.trimEnd()],
    ['blanks at the ends of its lines', change(/\n/g, ' \t\n')],
    ['empty lines', change(/\n/g, '\n\n')],
    ['wider indentation', change(/^(?= )/gm, '  ')],
    ['the markers of a document', `---\n${CLEAN}...\n`],
    ['comments in any language', change(/admin/, 'admin # „Jörg“,\u00a0東京')],
    ['a tab after a colon', change(/: /g, ':\t')],
    ['quotes', change(/: (\S+)$/gm, ': "$1"')],
    ['yes', change('true', 'yes')],
    ['ON', change('true', 'ON')],
    ['off', change('false', 'off')],
    ['False', change('false', 'False')],
    ['a list in one line', change('\n  - bmc-only', ' [bmc-only]')],
    ['a list that is not indented', change('  - bmc-only', '- bmc-only')],
  ] as const) {
    it(title, async (t) => {
      const site = new Site(t);
      site.write('h1', SETUP_YAML_FILE, content);
      assert.deepEqual((await site.setUp()).entries, parseConfigFile(CLEAN).entries);
      assert.deepEqual((await site.setUp()).steps, []);
    });
  }
});

it('a value keeps a # without a blank before it, its leading zeros, and words that YAML knows', () => {
  for (const user of ['ad#min', '010', 'null', 'no', '1e3']) {
    assert.equal(parseConfigFile(change('admin', user)).entries.devices[0]?.user, user);
  }
});

const withStrip = (plugs: string): string =>
  change('  watchdog', `    - agent: apc\n      nodes:\n        h1: ${plugs}\n  watchdog`);

describe('setup names the cause, and changes nothing, if setup.yaml has', () => {
  for (const [title, content, message] of [
    ['0 bytes', '', /has no settings/],
    ['only its first comment', CLEAN.slice(0, 20), /has no settings/],
    ['only empty groups', 'fencing:\nnotifications:\n  receivers:\n', /has no settings/],
    ['only NUL bytes', Buffer.alloc(CLEAN.length), /is not UTF-8 text/],
    ['CR line ends', change(/\n/g, '\r'), /line 1: has a line end other than LF or CRLF/],
    ['one CR after a comment', change('4\n', '4\r'), /line 1: has a line end/],
    ['UTF-16', inUtf16(`\ufeff${CLEAN}`), /is not UTF-8 text. If it is in UTF-16/],
    ['UTF-16 without a byte order mark', inUtf16(CLEAN), /is not UTF-8 text/],
    ['Latin-1', Buffer.from(change('admin', 'jörg'), 'latin1'), /is not UTF-8 text/],
    ['tabs as indentation', change('  policy', '\tpolicy'), /line 16: Tabs are not allowed/],
    ['no-break spaces as indentation', change('  policy', '\u00a0\u00a0policy'), /line 16: has a no-break/],
    ['a no-break space after a value', change('admin', 'admin\u00a0'), /line 6: has a no-break space/],
    ['a space without width', change('admin', 'ad\u200bmin'), /line 6: .* an invisible character/],
    ['curly quotes', change('admin', '“admin”'), /line 6: has a typographic quote/],
    ['a group twice', `${CLEAN}repairs:\n  policy: migrate\n`, /line 26: repairs: this key appears earlier/],
    ['a node twice', change('h3:', 'h2:'), /line 11: \S+h2: this key appears earlier/],
    ['a second document', change('repairs:', '---\nrepairs:'), /line 15: begins a second YAML document/],
    [
      'an end in the middle of a key',
      CLEAN.slice(0, CLEAN.indexOf('icy:')),
      /line 15: repairs: must contain/,
    ],
    ['an end in the middle of a value', CLEAN.slice(0, CLEAN.indexOf('over')), /line 16: .* must be none, /],
    ['an end before a value', CLEAN.slice(0, CLEAN.indexOf('failover')), /line 16: .* but is empty/],
    [
      'a key that is not indented',
      change('  policy: failover\n  m', 'policy: failover\nm'),
      /mean repairs.policy/,
    ],
    [
      'a key that is indented too far',
      change('  mirror', '    mirror'),
      /line 1[67]: .*Check the indentation/,
    ],
    [
      'a key among the nodes',
      change('h3: 10.0.9.3', '$&\n        user: root'),
      /line 12: .* not a node, but a key/,
    ],
    ['a value that runs on', change('admin', 'admin\n        root'), /line 6: .* continues in the next line/],
    ['no blank after a colon', change('user: ', 'user:'), /line 6: .* a blank follows each colon/],
    [
      'no blank after a colon in braces',
      change(/\n {2}enabled.*\n.*/, ' {enabled:true}'),
      /blank after the colon/,
    ],
    ['an equals sign', change('mode: ', 'mode = '), /line 2: /],
    ['a key in capitals', change('mode', 'MODE'), /line 2: MODE: unknown key \(did you mean mode\?/],
    ['a value with a capital', change('failover', 'Failover'), /line 16: .* failover or reinstall$/],
    ['an exponent', change('1800', '1e3'), /line 17: .* a number from 0 to 86400/],
    ['a unit', change('1800', '30m'), /line 17: .* a number/],
    ['a decimal comma', change('0.25', '0,25'), /line 20: .* a number/],
    ['a value that is a comment', change('admin', '#admin'), /line 6: .* but is empty/],
    ['an alias', change('admin', '&a admin\n      node-users: {h1: *a}'), /line 7: .* is a YAML alias/],
    ['an octal address', change('10.0.9.2', '10.0.9.010'), /line 10: .* without leading zeros/],
    ['a short address', change('10.0.9.2', '10.9.2'), /line 10: .* four numbers/],
    ['a hexadecimal address', change('10.0.9.2', '10.0.9.0x2'), /line 10: .* not a valid IP address/],
    ['an address beyond 255', change('10.0.9.2', '10.0.9.256'), /line 10: .* not a valid IP address/],
    ['a port beyond 65535', change('10.0.9.2', '10.0.9.2:66000'), /line 10: .* the port must be/],
    ['an IPv6 address with a port', change('10.0.9.2', '"[fd00::1]:623"'), /line 10: .* option ipport/],
    ['a broken IPv6 address', change('10.0.9.2', 'fd00:::1'), /line 10: .* not an IP address or a host name/],
    ['an octal address in an option', change('cipher: 3', 'ip: 10.0.9.010'), /line 13: .* leading zeros/],
    ['an octal network', change('admin', 'admin\n      network: 10.0.09.0/24'), /line 7: .* leading zeros/],
    ['an octal quorum device', `${CLEAN}corosync:\n  qdevice: 10.0.9.010\n`, /line 27: .* leading zeros/],
    ['plugs joined by a comma', withStrip('10.0.9.9/1,10.0.9.10/1'), /line 16: .* with \+ alone/],
    ['plugs joined by a blank', withStrip('10.0.9.9/1 10.0.9.10/1'), /line 16: .* with \+ alone/],
    ['one plug twice', withStrip('10.0.9.9/1+10.0.9.9/01'), /line 16: .* lists the plug 10.0.9.9\/01 twice/],
    ['more bytes than the limit', CLEAN.padEnd(MAX_TYPED_FILE_BYTES + 1, '#'), /is larger than 262144 bytes/],
    ['a huge list', `accept:\n${'  - dns\n'.repeat(10_000)}`, /line 1: accept: has more than 1000 entries/],
  ] as const) {
    it(title, async (t) => {
      const site = new Site(t);
      site.write('h1', SETUP_YAML_FILE, CLEAN);
      await site.setUp();
      site.write('h1', SETUP_YAML_FILE, content);
      assert.match(await site.refusal('--yes'), message);
    });
  }
});

describe('a setup.yaml without settings', () => {
  it('is refused if it is missing on all nodes', async (t) => {
    const site = new Site(t);
    await site.setUp(FIRST_LINE);
    for (const host of ['h1', 'h2', 'h3']) site.remove(host, SETUP_YAML_FILE);
    assert.match(await site.refusal('--mode observe'), /is missing or has no settings/);
  });

  it('is refused at the first setup if it has 0 bytes', async (t) => {
    const site = new Site(t);
    site.write('h1', SETUP_YAML_FILE, '');
    assert.match(await site.refusal('--yes'), /has no settings/);
  });

  it('is accepted if an option has removed its last key', async (t) => {
    const site = new Site(t);
    await site.setUp('--mode observe');
    await site.setUp('--set mode= --set repairs.policy=');
    assert.deepEqual((await site.setUp()).steps, []);
  });
});

describe('a file of the greatest size is read within seconds, if it has', () => {
  const repeat = (line: (index: number) => string, count = 30_000): string =>
    Array.from({ length: count }, (_, index) => line(index)).join('');
  const node = (index: number): string => `        node${index}.example.org: bmc${index}\n`;

  for (const [title, text] of [
    ['many keys', repeat((index) => `k${index}: a\n`)],
    [
      'many groups with many keys',
      repeat((group) => `g${group}:\n${repeat((key) => ` k${key}: a\n`, 30)}`, 1_000),
    ],
    ['one long key', `? ${'k'.repeat(MAX_TYPED_FILE_BYTES)}`],
    ['one long value', `mode: ${'a '.repeat(MAX_TYPED_FILE_BYTES)}`],
    ['1000 nodes', `fencing:\n  devices:\n    - agent: a\n      nodes:\n${repeat(node, 1_000)}`],
  ] as const) {
    it(title, () => {
      const began = process.cpuUsage();
      findConfigMistake(parseConfigFile(text.slice(0, MAX_TYPED_FILE_BYTES)).entries, ['h1']);
      assert.ok(process.cpuUsage(began).user < 3_000_000);
    });
  }
});

it('a blank after a comma does not matter in an option', () => {
  const parse = (...words: readonly string[]) => defineSetupCommand().parse(words, { from: 'user' }).opts();
  assert.deepEqual(
    parse('--bmc', 'h1=a, h2=b,', '--set', 'accept=dns, harep'),
    parse('--bmc', 'h1=a,h2=b', '--set', 'accept=dns,harep'),
  );
});

const SECRET_FILES = [
  ['password', '--password-file ', 'Sécret#1'],
  ['options', '--set fencing.devices.0.options-file=', 'token=Sécret#1'],
  ['webhook', '--notify file:', 'https://chat.example.org/a?room[]=1'],
] as const;

for (const [kind, option, text] of SECRET_FILES) {
  const line = `${FIRST_LINE} ${option}/root/secret`;

  describe(`a ${kind} file`, () => {
    for (const [title, content] of [
      ['no line break', text],
      ['CRLF', `${text}\r\n`],
      ['CR', `${text}\r`],
      ['a byte order mark', `\ufeff${text}\n`],
      ['blanks and empty lines', `\n ${text}\u00a0\t\n\n`],
    ] as const) {
      it(`is stored clean if it has ${title}`, async (t) => {
        const site = new Site(t);
        site.write('h1', '/root/secret', content);
        const [path = ''] =
          [...(await site.setUp(line)).copies].find(([, copy]) => copy.source === '/root/secret') ?? [];
        assert.equal(site.read('h2', path), `${text}\n`);
      });
    }

    for (const [title, content, message] of [
      ['0 bytes', '', /is empty/],
      ['only a line break', '\n', /is empty/],
      ['Latin-1', Buffer.from(`${text}é`, 'latin1'), /is not UTF-8 text/],
      ['UTF-16', inUtf16(`\ufeff${text}`), /is not UTF-8 text/],
      ['its line twice', `${text}\n${text}\n`, /a line break|a second value in line 2|several lines/],
      ['more bytes than the limit', text.padEnd(MAX_TYPED_FILE_BYTES + 1, 'x'), /is larger than/],
    ] as const) {
      it(`is refused if it has ${title}`, async (t) => {
        const site = new Site(t);
        site.write('h1', '/root/secret', content);
        const refusal = await site.refusal(line);
        assert.match(refusal, message);
        assert.doesNotMatch(refusal, /cret#|room/);
      });
    }

    it('is refused if it is a directory', async (t) => {
      const site = new Site(t);
      site.write('h1', '/root/secret/file', text);
      assert.match(await site.refusal(line), /\/root\/secret cannot be read: .*directory/);
    });
  });
}

describe('an options file', () => {
  const line = `${FIRST_LINE} --set fencing.devices.0.options-file=/root/options`;

  for (const [content, message] of [
    ['# nothing\n', /has no line of the form NAME=VALUE/],
    ['a=1\r\ntoken: b\r\n', /must have the form NAME=VALUE in line 2/],
    ['export token=b', /must have the form NAME=VALUE in line 1/],
    ['\ntoken=\n', /an empty value in line 2/],
    ["token='b'", /a value in quotes in line 1/],
    ['token=“b”', /a value in quotes in line 1/],
    [`token=${'é'.repeat(128)}`, /a value of more than 254 bytes/],
  ] as const) {
    it(`is refused as ${JSON.stringify(content.slice(0, 20))}`, async (t) => {
      const site = new Site(t);
      site.write('h1', '/root/options', content);
      assert.match(await site.refusal(line), message);
      assert.equal(site.read('h1', FENCE_OPTIONS_FILE), undefined);
    });
  }
});

describe('the URL of a webhook', () => {
  it('may have brackets', async (t) => {
    const url = 'https://[fd00::1]/hook?room[]=1';
    assert.deepEqual(listNotificationTargets(await new Site(t).setUp(`--notify ${url}`)), [url]);
  });

  it('is refused with the cause, and is not shown', async (t) => {
    const refusal = await new Site(t).refusal("--notify https://chat.example.org/SECRET'");
    assert.match(refusal, /has a character that a URL must not contain/);
    assert.doesNotMatch(refusal, /SECRET/);
  });
});

describe("a password that is written directly into setup's copy reaches the fence agent as it was tested, with", () => {
  const script = readFileSync(join(import.meta.dirname, '../../../agents/fencing/bmc-password'), 'utf8');

  for (const [title, content, option] of [
    ['CRLF', 'secret\r\n', `--password-file ${BMC_PASSWORD_FILE}`],
    ['a blank', 'secret \n', `--password-file ${BMC_PASSWORD_FILE}`],
    ['a byte order mark', '\ufeffsecret\n', `--password-file ${BMC_PASSWORD_FILE}`],
    ['CRLF, and no key that names the file', 'secret\r\n', '--password-file='],
  ] as const) {
    it(title, async (t) => {
      const site = new Site(t);
      for (const host of ['h1', 'h2']) site.write(host, BMC_PASSWORD_FILE, content);
      await site.setUp(`${FIRST_LINE} ${option}`);
      for (const host of ['h1', 'h2', 'h3']) assert.equal(site.shell(host, script), 'secret\n');
    });
  }
});
