import { asObject, asWholeNumber, describe, fieldOf, refuseUnknownFields } from "#api/codecs";
import type { JsonObject } from "#api/codecs";
import { invalid, UINT32_MAX } from "#base";

/** An object of the body with its known fields. `null` is the same as an absent field. */
export class Fields {
  readonly place: string;
  readonly #object: JsonObject;

  constructor(value: unknown, known: ReadonlySet<string>, place: string) {
    this.place = place;
    this.#object = asObject(value, place);
    refuseUnknownFields(this.#object, known, place);
  }

  any(name: string): unknown {
    return fieldOf(this.#object, name) ?? undefined;
  }

  number(name: string, max: number = UINT32_MAX): number | undefined {
    const value = this.any(name);
    return value === undefined ? undefined : asWholeNumber(value, name, max, this.place);
  }

  text(name: string): string | undefined {
    const value = this.any(name);
    if (value === undefined || typeof value === "string") return value;
    return this.refuse(name, "a string");
  }

  list(name: string): readonly unknown[] | undefined {
    const value = this.any(name);
    if (value === undefined || Array.isArray(value)) return value;
    return this.refuse(name, "a list");
  }

  oneOf<T extends string>(name: string, choices: readonly T[]): T | undefined {
    const value = this.any(name);
    if (value === undefined) return undefined;
    const found = choices.find((each) => each === value);
    return found ?? this.refuse(name, `one of ${choices.join(", ")}`);
  }

  refuse(name: string, expected: string): never {
    throw invalid(`${this.place}: "${name}" must be ${expected}, not ${describe(this.any(name))}`);
  }
}
