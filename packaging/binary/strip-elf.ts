// Makes Node's executable smaller, as strip(1) does.

/**
 * Removes symbol tables and debug sections, which saves 18 MB on disk. strip(1) is not used, because a plain Debian
 * has no binutils. Call this before the program is injected: strip(1) afterwards breaks the injected segment.
 * Supports only 64 bit little endian files with the loaded sections first, and throws UnusualElfError for others.
 */
export function stripElf(image: Buffer): Buffer {
  const elf = readHeader(image);
  const loadedEnd = endOfSegments(image, elf);
  const kept = keptSections(image, elf, loadedEnd);
  const names = sectionNames(image, elf, kept);
  const table = Buffer.alloc((kept.length + 1) * SECTION_HEADER_SIZE);
  kept.forEach(({ header }, index) => {
    header.copy(table, index * SECTION_HEADER_SIZE);
    table.writeUInt32LE(names.offsets[index] ?? 0, index * SECTION_HEADER_SIZE);
    table.writeUInt32LE(newLink(kept, header), index * SECTION_HEADER_SIZE + SH_LINK);
    table.writeUInt32LE(newInfo(kept, header), index * SECTION_HEADER_SIZE + SH_INFO);
  });
  const namesAt = loadedEnd;
  writeNameSection(table, kept.length, names, namesAt);
  const tableAt = alignUp(namesAt + names.text.length, 8);
  const padding = Buffer.alloc(tableAt - namesAt - names.text.length);
  const head = Buffer.from(image.subarray(0, loadedEnd));
  head.writeBigUInt64LE(BigInt(tableAt), E_SHOFF);
  head.writeUInt16LE(kept.length + 1, E_SHNUM);
  head.writeUInt16LE(kept.length, E_SHSTRNDX);
  return Buffer.concat([head, names.text, padding, table]);
}

/** `stripElf` does not support the layout of this file. `detail` says what is unusual. */
export class UnusualElfError extends Error {
  readonly detail: string;

  constructor(detail: string) {
    super(`The ELF file was not stripped: ${detail}. Use another Node base binary or extend strip-elf.ts.`);
    this.name = 'UnusualElfError';
    this.detail = detail;
  }
}

interface ElfHeader {
  readonly programHeadersAt: number;
  readonly programHeaderCount: number;
  readonly sectionHeadersAt: number;
  readonly sectionCount: number;
  readonly nameSection: number;
}

interface Section {
  readonly oldIndex: number;
  readonly header: Buffer;
}

interface SectionNames {
  readonly text: Buffer;
  readonly offsets: readonly number[];
  readonly own: number;
}

// Offsets from "ELF-64 Object File Format" version 1.5 (System V ABI), figures 2, 3 and 6.
const E_PHOFF = 32;
const E_SHOFF = 40;
const E_PHNUM = 56;
const E_SHNUM = 60;
const E_SHSTRNDX = 62;
const PROGRAM_HEADER_SIZE = 56;
const SECTION_HEADER_SIZE = 64;
const SH_TYPE = 4;
const SH_FLAGS = 8;
const SH_OFFSET = 24;
const SH_SIZE = 32;
const SH_LINK = 40;
const SH_INFO = 44;
const SHT_STRTAB = 3;
const SHT_NOBITS = 8;
const SHF_ALLOC = 2n;
const SHF_INFO_LINK = 0x40n;

function readHeader(image: Buffer): ElfHeader {
  if (image.length < 64 || image.readUInt32BE(0) !== 0x7f454c46) {
    throw new UnusualElfError('it is no ELF file');
  }
  if (image[4] !== 2 || image[5] !== 1) throw new UnusualElfError('it is not 64 bit little endian');
  return {
    programHeadersAt: Number(image.readBigUInt64LE(E_PHOFF)),
    programHeaderCount: image.readUInt16LE(E_PHNUM),
    sectionHeadersAt: Number(image.readBigUInt64LE(E_SHOFF)),
    sectionCount: image.readUInt16LE(E_SHNUM),
    nameSection: image.readUInt16LE(E_SHSTRNDX),
  };
}

/** Returns the offset of the first byte after all segments. */
function endOfSegments(image: Buffer, elf: ElfHeader): number {
  let end = elf.programHeadersAt + elf.programHeaderCount * PROGRAM_HEADER_SIZE;
  for (let index = 0; index < elf.programHeaderCount; index++) {
    const headerOffset = elf.programHeadersAt + index * PROGRAM_HEADER_SIZE;
    const offset = Number(image.readBigUInt64LE(headerOffset + 8));
    const size = Number(image.readBigUInt64LE(headerOffset + 32));
    end = Math.max(end, offset + size);
  }
  return end;
}

/** Returns the null section and all sections that are loaded into memory. */
function keptSections(image: Buffer, elf: ElfHeader, loadedEnd: number): Section[] {
  const kept: Section[] = [];
  for (let oldIndex = 0; oldIndex < elf.sectionCount; oldIndex++) {
    const headerOffset = elf.sectionHeadersAt + oldIndex * SECTION_HEADER_SIZE;
    const header = image.subarray(headerOffset, headerOffset + SECTION_HEADER_SIZE);
    const isLoaded = (header.readBigUInt64LE(SH_FLAGS) & SHF_ALLOC) !== 0n;
    if (oldIndex !== 0 && !isLoaded) continue;
    const end = Number(header.readBigUInt64LE(SH_OFFSET) + header.readBigUInt64LE(SH_SIZE));
    if (header.readUInt32LE(SH_TYPE) !== SHT_NOBITS && end > loadedEnd) {
      throw new UnusualElfError(`section ${oldIndex} is loaded but lies outside every segment`);
    }
    kept.push({ oldIndex, header });
  }
  return kept;
}

function sectionNames(image: Buffer, elf: ElfHeader, kept: readonly Section[]): SectionNames {
  const header = elf.sectionHeadersAt + elf.nameSection * SECTION_HEADER_SIZE;
  const namesAt = Number(image.readBigUInt64LE(header + SH_OFFSET));
  const offsets: number[] = [];
  let text = '\0';
  for (const section of kept) {
    const start = namesAt + section.header.readUInt32LE(0);
    const name = image.toString('latin1', start, image.indexOf(0, start));
    offsets.push(name === '' ? 0 : text.length);
    if (name !== '') text += `${name}\0`;
  }
  const own = text.length;
  return { text: Buffer.from(`${text}.shstrtab\0`, 'latin1'), offsets, own };
}

/** Sections refer to each other by index, and the indexes have changed. Returns 0 for a removed section. */
function newIndex(kept: readonly Section[], oldIndex: number): number {
  const found = kept.findIndex((section) => section.oldIndex === oldIndex);
  return found === -1 ? 0 : found;
}

function newLink(kept: readonly Section[], header: Buffer): number {
  return newIndex(kept, header.readUInt32LE(SH_LINK));
}

function newInfo(kept: readonly Section[], header: Buffer): number {
  const info = header.readUInt32LE(SH_INFO);
  return (header.readBigUInt64LE(SH_FLAGS) & SHF_INFO_LINK) === 0n ? info : newIndex(kept, info);
}

function writeNameSection(table: Buffer, index: number, names: SectionNames, offset: number): void {
  const headerOffset = index * SECTION_HEADER_SIZE;
  table.writeUInt32LE(names.own, headerOffset);
  table.writeUInt32LE(SHT_STRTAB, headerOffset + SH_TYPE);
  table.writeBigUInt64LE(BigInt(offset), headerOffset + SH_OFFSET);
  table.writeBigUInt64LE(BigInt(names.text.length), headerOffset + SH_SIZE);
  table.writeBigUInt64LE(1n, headerOffset + 48);
}

function alignUp(value: number, alignment: number): number {
  return Math.ceil(value / alignment) * alignment;
}
