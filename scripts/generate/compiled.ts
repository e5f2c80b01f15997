/**
 * Writes code for the messages in `COMPILED`. With the general loops over a shape, the codecs of `Work` take
 * a third longer, mostly because they access properties by computed names. The code reads plain fields
 * itself, and leaves everything else to the general codec, so that limits and conversions exist once.
 */
import type { FieldType } from "../../src/api/methods/shape.ts";
import { COMPILED } from "./exceptions.ts";
import type { Shape, ShapeField } from "./shapes.ts";

/** The call of `ProtoReader` as in a codec with `isLenient`, and the value of an absent field. */
const PLAIN: Partial<Record<FieldType, (name: string) => readonly [string, string]>> = {
  bool: () => ["bool()", "false"],
  double: () => ["double()", "0"],
  string: () => ["text()", '""'],
  uint32: () => ["uint32()", "0"],
  uint64: (name) => [`safeUint64("${name}")`, "0"],
};

export function compiled(shapes: readonly Shape[]): string[] {
  const chosen = shapes.filter(({ name }) => COMPILED.includes(name));
  return [
    'import type { CompiledDecoder, CompiledEncoder } from "../plan-types.ts";\n',
    `export const DECODERS: Readonly<Record<string, CompiledDecoder>> = {\n${chosen.map(decoderOf).join("")}};\n`,
    `export const ENCODERS: Readonly<Record<string, CompiledEncoder>> = {\n${chosen.map(encoderOf).join("")}};\n`,
  ];
}

function encoderOf({ name, fields }: Shape): string {
  const terms = fields
    .toSorted((one, other) => one.number - other.number)
    .map((field) => {
      const value = `message["${field.name}"]`;
      const general = `encoder.field(fields[${fields.indexOf(field)}]!, ${value})`;
      return field.absent === undefined ? general : `(${value} === undefined ? 0 : ${general})`;
    });
  return `  ${name}: (message, encoder, fields) =>\n    ${terms.join(" +\n    ")},\n`;
}

function decoderOf({ name, fields }: Shape): string {
  const parts = fields.map(partsOf);
  return `  ${name}(reader, decoder, fields) {
    let ${parts.map(({ variable }) => variable).join(", ")};
    while (reader.next()) {
      switch (reader.field) {
${parts.map(({ read }) => `        ${read}; break;\n`).join("")}        default: reader.skip();
      }
    }
    return {
${parts.map(({ property }) => `      ${property},\n`).join("")}    };
  },
`;
}

function partsOf(field: ShapeField, at: number): Record<"variable" | "read" | "property", string> {
  const { key, name, number, type, member, absent, isOptional = false } = field;
  if (type === "oneof") throw new Error(`${key} is a oneof: remove its message from COMPILED`);
  const variable = `v${at}`;
  const hasRules =
    (field.isList ?? field.isConverted ?? field.fallback ?? field.isDelay) !== undefined ||
    (absent !== undefined && (!isOptional || field.isRequired === true));
  const [call, zero] = (hasRules ? undefined : PLAIN[type]?.(member.name)) ?? [];
  if (call !== undefined) {
    return {
      variable: isOptional ? variable : `${variable} = ${zero ?? ""}`,
      read: `case ${number}: ${variable} = reader.${call}`,
      property: `${name}: ${variable}`,
    };
  }
  const value = `decoder.finish(fields[${at}]!, ${variable})`;
  const mayBeAbsent = absent !== undefined && field.isRequired !== true;
  return {
    variable: `${variable}: unknown`,
    read: `case ${number}: ${variable} = decoder.readField(fields[${at}]!, reader, ${variable})`,
    property: `${name}: ${mayBeAbsent ? `${variable} === undefined ? undefined : ${value}` : value}`,
  };
}
