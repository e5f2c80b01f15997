/**
 * Different zod versions generate different JSON Schemas from the same zod schema. The server recognizes most of these
 * differences as harmless, but would treat the two listed in `Habits` as breaking changes. So the client, which has the
 * zod schema, reproduces the output of each zod version and looks for a registered schema that matches.
 */
import type { StandardJsonSchema } from "./standard-schema.ts";

interface Habits {
  /**
   * Whether this zod version omits inclusive bounds that precede `.int()`, as in `.min(1).int()`, from the JSON Schema.
   */
  readonly resetsBounds: boolean;
  /** Whether this zod version leaves every property that uses `preprocess` out of the JSON Schema's `required` list. */
  readonly mayOmitPreprocessed: boolean;
}

const VERSIONS: Readonly<Record<string, Habits>> = {
  "4.6": { resetsBounds: false, mayOmitPreprocessed: false },
  "4.2 to 4.5": { resetsBounds: true, mayOmitPreprocessed: false },
  "4.4.3": { resetsBounds: true, mayOmitPreprocessed: true },
};

/** The internal structure of a zod schema or check, which zod documents for library authors. */
interface ZodNode {
  readonly _zod: {
    readonly optin?: string;
    readonly def: Partial<
      Record<"in" | "out" | "innerType", ZodNode> &
        Record<"type" | "check" | "format", string> & {
          shape: Record<string, ZodNode>;
          checks: ZodNode[];
          value: number;
          inclusive: boolean;
        }
    >;
  };
}

interface Described {
  readonly zodSchema: ZodNode;
  readonly jsonSchema: { minimum?: number; maximum?: number; required?: string[] };
}

/** The JSON Schema as each zod version would generate it. Usually, all equal the installed version's output. */
export function textsOfZodVersions({ "~standard": standard }: StandardJsonSchema): string[] {
  if (standard.vendor !== "zod") return [];
  return Object.values(VERSIONS).map((habits) => {
    const override = (described: Described): void => {
      setBounds(described, habits);
      setRequired(described, habits);
    };
    const options = { target: "draft-07", libraryOptions: { override } } as const;
    return JSON.stringify(standard.jsonSchema.input(options));
  });
}

function setBounds({ zodSchema, jsonSchema }: Described, { resetsBounds }: Habits): void {
  const checks = (zodSchema._zod.def.checks ?? []).map((check) => check._zod.def);
  const int = checks.findLastIndex(({ format }) => format === "safeint");
  if (int <= 0) return;
  const bounds = (kind: string): number[] =>
    checks
      .slice(resetsBounds ? int : 0)
      .flatMap(({ check, inclusive, value }) => (check === kind && inclusive ? (value ?? []) : []));
  if (jsonSchema.minimum !== undefined) {
    jsonSchema.minimum = Math.max(Number.MIN_SAFE_INTEGER, ...bounds("greater_than"));
  }
  if (jsonSchema.maximum !== undefined) {
    jsonSchema.maximum = Math.min(Number.MAX_SAFE_INTEGER, ...bounds("less_than"));
  }
}

function setRequired({ zodSchema, jsonSchema }: Described, { mayOmitPreprocessed }: Habits): void {
  const { shape } = zodSchema._zod.def;
  if (shape === undefined) return;
  const required = new Set(jsonSchema.required);
  for (const [name, property] of Object.entries(shape)) {
    const inner = preprocessedBy(property);
    if (inner === undefined) continue;
    if (mayOmitPreprocessed || inner._zod.optin !== undefined) required.delete(name);
    else required.add(name);
  }
  if (required.size > 0) jsonSchema.required = [...required];
  else delete jsonSchema.required;
}

/** If a property's schema starts with `z.preprocess(fn, inner)`, returns `inner`. */
function preprocessedBy({ _zod: { def } }: ZodNode): ZodNode | undefined {
  if (def.in?._zod.def.type === "transform") return def.out;
  const first = def.type === "nullable" || def.type === "readonly" ? def.innerType : def.in;
  return first && preprocessedBy(first);
}
