// Decides from DRBD's on-disk metadata whether the two inactive copies of a disk have the same data.
// See "Sealing a stopped mirror" in docs/internals/drbd-records.md.

/** The data generation of a copy that was deactivated cleanly, and has no block waiting for a resync. */
export interface Generation {
  /** DRBD's UUID of the last generation that this copy shared with its peer, without the role bit. */
  readonly uuid: string;
  /** Whether the copy has been primary without its peer, so that DRBD regards it as the newer one. */
  readonly claimsNewerData: boolean;
  readonly isOutdated: boolean;
  /** Whether ganeti-ha has sealed the copy, and DRBD has not attached it since. */
  readonly isSealed: boolean;
}

/**
 * The lowest bit of the current UUID, which ganeti-ha sets to seal a copy.
 *
 * DRBD sets this bit only on a primary, and ignores it when it compares UUIDs. The kernel clears it whenever
 * it attaches the copy as a secondary (Linux, drbd_adm_attach), so nobody can use a copy and keep its seal.
 * A primary that is deactivated without its peer can keep the bit, but that copy also claims newer data.
 */
const ROLE_BIT = 1n;

/**
 * The output of `drbdmeta get-gi` for a consistent copy that was deactivated cleanly.
 *
 * The UUIDs are: current, bitmap, and two of the history. The flags are: consistent, up to date, primary,
 * connected, full sync pending, peer outdated, and crashed as primary.
 */
const CLEAN_COPY = /^([\dA-F]{16}):([\dA-F]{16}):\w+:\w+:1:([01]):0:0:0:([01]):0$/m;

/**
 * Parses the output of `drbdmeta get-gi`. Returns undefined unless the copy was deactivated cleanly, because
 * only then does DRBD's bitmap show all changes. The caller must check that bitmap if `claimsNewerData`.
 */
export function parseGeneration(text: string): Generation | undefined {
  const match = CLEAN_COPY.exec(text);
  if (match === null) return undefined;

  const [, currentText, bitmapText, upToDateFlag, peerOutdatedFlag] = match;
  const current = BigInt(`0x${currentText}`);
  const bitmap = BigInt(`0x${bitmapText}`);

  // A primary that loses its peer moves its current UUID to the bitmap UUID, even if it never writes.
  const hasNewUuid = bitmap !== 0n;
  const claimsNewerData = hasNewUuid || peerOutdatedFlag === '1';
  const isOutdated = upToDateFlag === '0';

  return {
    uuid: formatUuid((hasNewUuid ? bitmap : current) & ~ROLE_BIT),
    claimsNewerData,
    isOutdated,
    isSealed: (current & ROLE_BIT) !== 0n && !claimsNewerData && !isOutdated,
  };
}

/** Each bit of DRBD's bitmap stands for 4 KiB. */
const SECTORS_PER_BIT = 8;

const BITS_PER_WORD = 64;

const DUMP = /^la-size-sect ([1-9]\d*);$.*^bm \{$(.*)^\}$/ms;

const RUN_OF_WORDS = /(?:(\d+) times )?(0x[\dA-F]{16});/g;

/**
 * Whether the output of `drbdmeta dump-md` shows that no block was written without the peer.
 *
 * The dump's own count, `bits-set`, is of no use. It includes the rest of the bitmap's last page, which holds
 * random data (observed with DRBD 8.4.11).
 */
export function isBitmapEmpty(dump: string): boolean {
  const [, sectors, bitmap = ''] = DUMP.exec(dump) ?? [];
  let bitsLeft = Math.ceil(Number(sectors) / SECTORS_PER_BIT);

  for (const [, count = '1', word = ''] of bitmap.matchAll(RUN_OF_WORDS)) {
    const bitsOfDisk = BigInt.asUintN(Math.min(bitsLeft, BITS_PER_WORD), BigInt(word));
    if (bitsOfDisk !== 0n) return false;

    bitsLeft -= Number(count) * BITS_PER_WORD;
    if (bitsLeft <= 0) return true;
  }
  return false;
}

/** Returns the argument of `drbdmeta set-gi` that gives a copy the generation `uuid`, with neither end outdated. */
export function formatGeneration(uuid: string, isSealed: boolean): string {
  const current = isSealed ? formatUuid(BigInt(`0x${uuid}`) | ROLE_BIT) : uuid;
  return `${current}:0::::1::::0`;
}

function formatUuid(uuid: bigint): string {
  return uuid.toString(16).toUpperCase().padStart(16, '0');
}

/** The generations of an instance's disks on one node, by volume. A copy without one is left out. */
export type Generations = Readonly<Record<string, Generation>>;

/**
 * Whether two nodes have the same data on all `volumes`, and the metadata of `first` may be corrected first.
 *
 * A node that claims newer data must come first. DRBD would promote its copy without calling the fence-peer
 * handler, so the other copy must stay outdated until that claim is gone.
 */
export function canEqualizeInOrder(
  volumes: readonly string[],
  first: Generations,
  second: Generations,
): boolean {
  return volumes.every((volume) => {
    const later = second[volume];
    return later?.claimsNewerData === false && later.uuid === first[volume]?.uuid;
  });
}
