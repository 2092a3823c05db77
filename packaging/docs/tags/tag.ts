// What docs/reference/tags.md says of each tag. test/docs/tags.test.ts compares these tags with those in the code.

type TaggedObject = 'cluster' | 'group' | 'node' | 'instance';

export interface TagGroup {
  readonly title: string;
  /** Stands before the table. */
  readonly text: string;
  readonly tags: readonly Tag[];
}

export interface Tag {
  /** A number in it is an example, and a word in capitals is a placeholder. */
  readonly name: string;
  readonly on: readonly TaggedObject[];
  readonly setBy: string;
  readonly meaning: string;
  /** What holds without the tag. */
  readonly fallback: string;
}
