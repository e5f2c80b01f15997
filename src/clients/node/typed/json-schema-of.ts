import { invalid, ProglogError } from "#base";
import { differences, patched } from "./json-value.ts";
import type { StandardJsonSchema } from "./standard-schema.ts";

/** A zod schema or one of its checks. A format, such as `z.email()`, is both. */
interface ZodPart {
  readonly _zod?: { readonly def?: { readonly pattern?: RegExp; readonly checks?: ZodPart[] } };
}

/**
 * Generates two JSON Schemas. `verbatim` is the schema library's own output, which a registry may already hold.
 * `corrected` is the one to register. It omits generated defaults. It also omits regex patterns that have flags,
 * because JSON Schema drops the flags, and the pattern would then reject valid values.
 *
 * Both describe the schema's input type, because records store the input. They use draft 7, which all Confluent clients
 * support.
 */
export function jsonSchemasOf(schema: StandardJsonSchema): [corrected: string, verbatim: string] {
  const standard = (
    schema as { "~standard"?: Partial<StandardJsonSchema["~standard"]> } | undefined
  )?.["~standard"];
  if (standard?.jsonSchema === undefined) {
    throw invalid(
      "registerSchema() requires a schema that implements Standard JSON Schema, as zod and ArkType schemas do. For Valibot, pass toStandardJsonSchema(schema) from @valibot/to-json-schema",
    );
  }
  // Only zod needs this correction: ArkType omits a pattern with flags, and Valibot rejects it.
  const flagged = new Set<unknown>();
  const override = ({ zodSchema }: { readonly zodSchema: ZodPart }): void => {
    for (const part of [zodSchema, ...(zodSchema._zod?.def?.checks ?? [])]) {
      const pattern = part._zod?.def?.pattern;
      if (pattern !== undefined && /[ims]/.test(pattern.flags)) flagged.add(pattern.source);
    }
  };
  const options = { target: "draft-07" } as const;
  const watching =
    standard.vendor === "zod" ? { libraryOptions: { override }, ...options } : options;
  try {
    const verbatim = standard.jsonSchema.input(options);
    const generated = differences(verbatim, standard.jsonSchema.input(watching))
      .filter(({ path }) => path.includes("default"))
      .map(({ path }) => ({
        path: path.slice(0, path.lastIndexOf("default") + 1),
        after: undefined,
      }));
    const corrected = JSON.stringify(patched(verbatim, generated), (key, value: unknown) =>
      key === "pattern" && flagged.has(value) ? undefined : value,
    );
    return [corrected, JSON.stringify(verbatim)];
  } catch (cause) {
    const reason = ProglogError.from(cause).message;
    const hint = /date/i.test(reason)
      ? ". Pass times as strings, with z.iso.datetime(), and add a transform to read them as a Date"
      : "";
    const message = `JSON Schema cannot express this schema: ${reason}${hint}`;
    throw new ProglogError("INVALID_ARGUMENT", message, { cause });
  }
}
