import avsc from "avsc";
import { below, seededRandom } from "#base";

export interface AvroCase {
  readonly schema: unknown;
  /** Encoded by avsc. */
  readonly bytes: Buffer;
  /** The expected result of decoding. */
  readonly json: unknown;
}

interface Made {
  readonly schema: unknown;
  readonly branch: string;
  value(): readonly [forAvsc: unknown, json: unknown];
}

export function avscType(schema: unknown): avsc.Type {
  const long = avsc.types.LongType.__with({
    fromBuffer: (bytes: Buffer) => bytes.readBigInt64LE(),
    toBuffer: (value: bigint) => Buffer.from(BigInt64Array.of(value).buffer),
    fromJSON: BigInt,
    toJSON: Number,
    isValid: (value: unknown) => typeof value === "bigint",
    compare: () => 0,
  });
  return avsc.Type.forSchema(schema as avsc.Schema, { wrapUnions: true, registry: { long } });
}

/** A random schema with a random value. */
export function avroCase(seed: number): AvroCase {
  const random = seededRandom(seed);
  const some = <T>(make: (at: number) => T): T[] =>
    Array.from({ length: below(random, 5) }, (_, at) => make(at));
  const text = (): string =>
    some(() => String.fromCodePoint(below(random, [128, 0xd800][below(random, 2)] ?? 0))).join(
      "😀",
    );
  const same = (value: unknown) => [value, value] as const;
  const binary = (bytes: number[]) =>
    [Buffer.from(bytes), Buffer.from(bytes).toString("base64")] as const;
  const primitives = Object.entries<Made["value"]>({
    null: () => same(null),
    boolean: () => same(random.u32() % 2 === 0),
    int: () => same(random.u32() >> below(random, 32)),
    float: () => same(below(random, 4000) / 4 - 500),
    double: () => same(random.u32() * 10 ** (below(random, 80) - 40)),
    string: () => same(text()),
    bytes: () => binary(some(() => random.u32())),
    long: () => {
      const value =
        ((BigInt(random.u32() | 0) << 32n) | BigInt(random.u32())) >> BigInt(below(random, 30));
      return [value, Number.isSafeInteger(Number(value)) ? Number(value) : String(value)];
    },
  });
  const objectOf = (members: (readonly [string, Made])[]): ReturnType<Made["value"]> => {
    const values = members.map(([key, made]) => [key, made.value()] as const);
    const side = (at: number) => Object.fromEntries(values.map(([key, value]) => [key, value[at]]));
    return [side(0), side(1)];
  };
  let names = 0;
  const make = (depth: number, kind = below(random, depth > 3 ? 10 : 16)): Made => {
    const [primitive, value] = primitives[kind] ?? [];
    if (primitive && value) return { schema: primitive, branch: primitive, value };
    const name = `n${below(random, 2)}.T${names++}`;
    const named = (schema: object, value: Made["value"]): Made => ({
      schema: { name, ...schema },
      branch: name,
      value,
    });
    if (kind === 8) {
      return named({ type: "enum", symbols: ["A", "B"] }, () => same("AB"[below(random, 2)]));
    }
    if (kind === 9) return named({ type: "fixed", size: 2 }, () => binary([random.u32(), 0]));
    const first = make(depth + 1);
    if (kind === 10) {
      return {
        schema: { type: "map", values: first.schema },
        branch: "map",
        value: () => objectOf(some(() => [text(), first])),
      };
    }
    if (kind === 11) {
      const value = () =>
        objectOf(some((at) => [String(at), first])).map(
          (side) => Object.values(side as object) as unknown,
        ) as [unknown, unknown];
      return { schema: { type: "array", items: first.schema }, branch: "array", value };
    }
    const members = [first, ...some(() => make(depth + 1))];
    const branches = [
      ...new Map(
        members.filter(({ branch }) => branch).map((each) => [each.branch, each]),
      ).values(),
    ];
    if (kind < 14 && branches.length > 0) {
      const value: Made["value"] = () => {
        const chosen = branches[below(random, branches.length)] as Made;
        const [given, json] = chosen.value();
        return [given === null ? null : { [chosen.branch]: given }, json];
      };
      return { schema: branches.map(({ schema }) => schema), branch: "", value };
    }
    const fields = members.map(({ schema }, at) => ({ name: `f${at}`, type: schema }));
    return named({ type: "record", fields }, () =>
      objectOf(members.map((each, at) => [`f${at}`, each])),
    );
  };
  const made = make(0, 15);
  const [given, json] = made.value();
  return { schema: made.schema, bytes: avscType(made.schema).toBuffer(given), json };
}
