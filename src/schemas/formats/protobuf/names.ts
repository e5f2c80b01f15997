import type { DescriptorProto, FileDescriptorProto } from "@bufbuild/protobuf/wkt";
import { checkDepth, reject } from "../format.ts";
import { IDENTIFIER } from "./tokens.ts";

type Kind = "package" | "message" | "enum" | "extension" | "member";
export const TYPE_KINDS: readonly Kind[] = ["message", "enum"];

/** A file and all messages in it, each with its full name. Full names begin with a dot. */
export function* scopesOf(
  of: FileDescriptorProto | DescriptorProto,
  outer = "",
  depth = 0,
): Generator<[string, FileDescriptorProto | DescriptorProto]> {
  checkDepth(depth);
  const scope = "field" in of ? `${outer}.${of.name}` : of.package && `.${of.package}`;
  yield [scope, of];
  for (const inner of "field" in of ? of.nestedType : of.messageType) {
    yield* scopesOf(inner, scope, depth + 1);
  }
}

/** The symbol table of a `.proto` file: the names defined in the file itself and in the files that it imports. */
export class Names {
  readonly #kinds = new Map<string, Kind>();

  constructor(files: Iterable<FileDescriptorProto>) {
    for (const file of files) {
      let outer = "";
      for (const name of file.package === "" ? [] : file.package.split(".")) {
        this.#add(outer, "package", [{ name }]);
        outer += `.${name}`;
      }
      for (const { name, method } of file.service) this.#add(`${outer}.${name}`, "member", method);
      for (const [scope, of] of scopesOf(file)) {
        this.#add(scope, "message", "field" in of ? of.nestedType : of.messageType);
        this.#add(scope, "member", "field" in of ? [...of.field, ...of.oneofDecl] : of.service);
        this.#add(scope, "extension", of.extension);
        this.#add(scope, "enum", of.enumType);
        // As in C++, the values of an enum are in its enclosing scope.
        for (const { value } of of.enumType) this.#add(scope, "member", value);
      }
    }
  }

  #add(scope: string, kind: Kind, list: readonly { readonly name: string }[]): void {
    for (const { name } of list) {
      if (!IDENTIFIER.test(name)) reject(`"${name}" is not a valid name`);
      const full = `${scope}.${name}`;
      const known = this.#kinds.get(full);
      if (known && (known !== kind || kind !== "package")) {
        reject(`"${full.slice(1)}" is defined twice`);
      }
      this.#kinds.set(full, kind);
    }
  }

  isA(full: string, kinds: readonly Kind[]): boolean {
    return kinds.includes(this.#kinds.get(full) as Kind);
  }

  /**
   * Resolves `name` to a full name, searching outward from the scope `from`. For a dotted name such as `a.b`, the
   * search stops at the first scope that defines `a`, even if only an outer scope defines `a.b`.
   */
  find(name: string, from: string, kinds: readonly Kind[] = TYPE_KINDS): string | undefined {
    const [first] = name.split(".");
    if (first === "") return this.isA(name, kinds) ? name : undefined;
    for (let scope = from; ; scope = scope.slice(0, scope.lastIndexOf("."))) {
      if (this.isA(`${scope}.${name}`, kinds)) return `${scope}.${name}`;
      const isHidden = first !== name && this.isA(`${scope}.${first}`, ["package", ...TYPE_KINDS]);
      if (isHidden || scope === "") return undefined;
    }
  }

  resolve(name: string, from: string, kinds?: readonly Kind[]): string {
    return this.find(name, from, kinds) ?? rejectUndefined(name);
  }
}

export function rejectUndefined(name: string): never {
  reject(`"${name}" is not defined in this file or its imports`);
}
