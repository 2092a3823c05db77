// Prints the JSON output of `gnt-ha`, and lets the compiler compare it with json-shapes.ts in both directions.

import type { InferOutput } from 'valibot';
import type { JSON_SHAPES } from './json-shapes.ts';

type Shapes = typeof JSON_SHAPES;

/**
 * Formats the output of a command. `_command` is only for the compiler. If the type of `value` differs from the
 * command's shape, the compiler refuses this argument. Its message names each difference.
 *
 * Functions that build an output declare no return type. It would hide fields that they really return.
 */
export function formatJson<Command extends keyof Shapes, Printed>(
  _command: OrDrift<Command, Drift<Printed, InferOutput<Shapes[Command]>, Command>>,
  value: Printed,
  indent = 2,
): string {
  return `${JSON.stringify(value, null, indent)}\n`;
}

type OrDrift<Command, Differences> = [Differences] extends [never] ? Command : NoInfer<Differences>;

/**
 * One sentence for each difference between a printed type and its shape. `never` if there is none. Plain assignment
 * is not enough: it accepts additional fields, and optional fields or values that are never printed.
 */
export type Drift<Printed, Shape, Path extends string> = unknown extends Shape
  ? never
  : unknown extends Printed
    ? `${Path} has no known type`
    :
        | ValueDrift<Extract<Printed, Value>, Extract<Shape, Value>, Path>
        | ListDrift<Extract<Printed, List>, Extract<Shape, List>, Path>
        | ObjectDrift<Exclude<Printed, Value | List>, Exclude<Shape, Value | List>, Path>;

/** JSON leaves out a field that is undefined. So here `undefined` means the same as "missing". */
type Value = string | number | boolean | null | undefined;

type List = readonly unknown[];

/** `string` in a shape stands for any text, so it also fits a list of names. */
type ValueDrift<Printed extends Value, Shape extends Value, Path extends string> =
  | `${Path} may be ${Named<Exclude<Printed, Shape>>}, but not in the shape`
  | `${Path} may be ${Named<Exclude<Shape, Printed | AnyText<Printed, Shape>>>} only in the shape`;

type AnyText<Printed, Shape> = string extends Shape ? (Printed extends string ? string : never) : never;

type Named<Member extends Value> = Member extends undefined
  ? 'missing'
  : string extends Member
    ? 'any text'
    : number extends Member
      ? 'a number'
      : `${Member}`;

type ListDrift<Printed extends List, Shape extends List, Path extends string> = [Printed] extends [never]
  ? IfAny<Shape, `${Path} may be a list only in the shape`>
  : [Shape] extends [never]
    ? `${Path} may be a list, but not in the shape`
    : Drift<Printed[number], Shape[number], `${Path}[]`>;

type ObjectDrift<Printed, Shape, Path extends string> = [Printed] extends [never]
  ? IfAny<Shape, `${Path} may be an object only in the shape`>
  : [Shape] extends [never]
    ? `${Path} may be an object, but not in the shape`
    : FieldsDrift<Printed, Shape, Path> | EventDrift<Printed, Shape, Path>;

type IfAny<Members, Text> = [Members] extends [never] ? never : Text;

/** A loose shape allows further fields, so only its own fields are compared. */
type FieldsDrift<Printed, Shape, Path extends string> = {
  [Key in KeysOf<Shape> | (string extends keyof Shape ? never : KeysOf<Printed>)]: Drift<
    FieldOf<Printed, Key>,
    FieldOf<Shape, Key>,
    `${Path}.${Key}`
  >;
} extends infer Differences
  ? Differences[keyof Differences]
  : never;

/** The events of `repair --watch` have different fields, so each is also compared alone. */
type EventDrift<Printed, Shape, Path extends string> = Shape extends { event: infer Event extends string }
  ? string extends Event
    ? never
    : FieldsDrift<Extract<Printed, { readonly event: Event }>, Shape, `${Path}(${Event})`>
  : never;

/** The named fields of all members of a union. */
type KeysOf<Union> = Union extends unknown
  ? keyof { [Key in keyof Union as string extends Key ? never : Key]: true } & string
  : never;

/** A field that only some members of a union have is optional. */
type FieldOf<Union, Key> = Union extends unknown ? (Key extends keyof Union ? Union[Key] : undefined) : never;
