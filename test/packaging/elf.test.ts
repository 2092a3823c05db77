// Tests the stripping of ELF files.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { stripElf, UnusualElfError } from '../../packaging/binary/strip-elf.ts';

describe('stripping an ELF file', () => {
  const original = readFileSync(process.execPath);
  const stripped = stripElf(original);

  it("makes Node's binary more than a tenth smaller, and it still runs", () => {
    assert.ok(stripped.length < original.length * 0.9, `${stripped.length} of ${original.length} bytes left`);
    const folder = mkdtempSync(join(tmpdir(), 'elf-test-'));
    try {
      const program = join(folder, 'node');
      writeFileSync(program, stripped);
      chmodSync(program, 0o755);
      assert.equal(execFileSync(program, ['-p', '6*7'], { encoding: 'utf8' }), '42\n');
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

  it('changes no loaded byte except the header fields for the section table', () => {
    const namesAt = Number(stripped.readBigUInt64LE(40));
    const loaded = Math.min(namesAt, stripped.length) - 512;
    const differing = [];
    for (let offset = 0; offset < loaded; offset++) {
      if (stripped[offset] !== original[offset]) differing.push(offset);
    }
    assert.ok(
      differing.every((offset) => offset >= 40 && offset < 64),
      `byte ${differing.find((offset) => offset < 40 || offset >= 64)} differs`,
    );
  });

  it('does not change a file that is already stripped', () => {
    assert.deepEqual(stripElf(stripped), stripped);
  });

  it('rejects a file that is not a 64 bit ELF file', () => {
    assert.throws(() => stripElf(Buffer.from('#!/bin/sh\n')), UnusualElfError);
    const narrow = Buffer.from(original.subarray(0, 4096));
    narrow[4] = 1;
    assert.throws(() => stripElf(narrow), /64 bit/);
  });

  it('rejects a file with a loaded section outside all segments', () => {
    const damaged = Buffer.from(original);
    const table = Number(damaged.readBigUInt64LE(40));
    damaged.writeBigUInt64LE(BigInt(original.length), table + 64 + 24);
    assert.throws(() => stripElf(damaged), /outside every segment/);
  });
});
