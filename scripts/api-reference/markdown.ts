/**
 * Prints a section of the reference. typedoc-plugin-markdown is not used, because it numbers the anchors of methods with the
 * same name, so that links break silently, and gives each overload, result and error a heading.
 */
import assert from "node:assert/strict";
import {
  type Comment,
  type CommentDisplayPart,
  type DeclarationReflection,
  Reflection,
  ReflectionKind,
  type SignatureReflection,
  type SomeType,
  type TypeParameterReflection,
} from "typedoc";

import { DESCRIBED_ELSEWHERE } from "./contents.ts";
import {
  isArgument,
  isMethod,
  mainOverloadsOf,
  membersOf,
  originOf,
  ownCommentOf,
  typesUsedBy,
} from "./model.ts";
import type { Outline, Section } from "./outline.ts";

const SIGNATURE_COLUMNS_MAX = 100;
const ERROR_CODES = /"[A-Z_]+"( \| "[A-Z_]+"){20,}/g;
/** The union member of `ProducerRecord.value` that only puts advice into the compiler's errors. */
const COMPILER_HINT = / \| Extract<Bytes, Uint8Array> & \{ [^}]+: never \}/g;

export function anchorOf({ title }: Section): string {
  return `#${title.toLowerCase().replaceAll(/\W/g, "")}`;
}

export function paragraphs(texts: readonly string[]): string {
  return texts.filter((text) => text !== "").join("\n\n");
}

function code(text: string): string {
  return `\`\`\`ts\n${text}\n\`\`\``;
}

/** Undoes two expansions of the compiler, and hides the compiler hint. */
function typeText(type: SomeType | undefined): string {
  return String(type)
    .replaceAll("<ArrayBufferLike>", "")
    .replaceAll(ERROR_CODES, "ErrorCode")
    .replaceAll(COMPILER_HINT, "");
}

function generics(parameters: readonly TypeParameterReflection[] = []): string {
  const texts = parameters.map((each) =>
    each.default === undefined ? each.name : `${each.name} = ${typeText(each.default)}`,
  );
  return texts.length === 0 ? "" : `<${texts.join(", ")}>`;
}

function signatureText(signature: SignatureReflection): string {
  const parameters = (signature.parameters ?? []).filter(isArgument).map((each) => {
    const name = each.name === "__namedParameters" ? "options" : each.name;
    const isOptional = each.flags.isOptional || each.defaultValue !== undefined;
    return `${name}${isOptional ? "?" : ""}: ${typeText(each.type)}`;
  });
  const keyword = signature.kindOf(ReflectionKind.ConstructorSignature)
    ? "new "
    : signature.parent.flags.isStatic
      ? "static "
      : "";
  const around = (list: string): string =>
    `${keyword}${signature.name}${generics(signature.typeParameters)}(${list}): ${typeText(signature.type)}`;
  const line = around(parameters.join(", "));
  return line.length <= SIGNATURE_COLUMNS_MAX ? line : around(`\n  ${parameters.join(",\n  ")},\n`);
}

/** Leaves out empty columns. The cells are not padded, because the pages ship in the package. */
function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return "";
  const line = (row: readonly string[]): string => {
    const cells = row.filter((_, column) => rows.some((each) => each[column] !== ""));
    return `| ${cells.map((cell) => cell.replaceAll("|", "\\|").replaceAll(/\s+/g, " ")).join(" | ")} |`;
  };
  return [header, header.map(() => "---"), ...rows].map(line).join("\n");
}

export class PagePrinter {
  readonly #outline: Outline;
  readonly #page: string;

  constructor(outline: Outline, page: string) {
    this.#outline = outline;
    this.#page = page;
  }

  section({ declaration, level, title }: Section): string {
    const fields = membersOf(declaration).filter((member) => !isMethod(member));
    const used = new Set([declaration, ...fields].flatMap(typesUsedBy));
    used.delete(declaration);
    return paragraphs([
      `${"#".repeat(level)} ${title}`,
      ...(isMethod(declaration) ? this.#overloads(declaration) : this.#type(declaration)),
      table(
        ["name", "type", "default", "description"],
        fields.map((field) => this.#row(field)),
      ),
      this.#links("Inherited methods", this.#inherited(declaration)),
      this.#links("Types", [...used]),
    ]);
  }

  #overloads(method: DeclarationReflection): string[] {
    const callable = (method.signatures ?? []).filter(({ type }) => typeText(type) !== "never");
    return [...new Set([...mainOverloadsOf(method), ...callable])].flatMap((signature) => [
      code(signatureText(signature)),
      this.#comment(signature.comment),
    ]);
  }

  #type(declaration: DeclarationReflection): string[] {
    const { name, type, typeParameters } = declaration;
    const head = name + generics(typeParameters);
    const text = this.#comment(ownCommentOf(declaration));
    if (declaration.kindOf(ReflectionKind.Variable)) {
      return [code(`const ${head}: ${typeText(type)}`), text];
    }
    if (type !== undefined) return [code(`type ${head} = ${typeText(type)}`), text];
    const has = (symbol: string): boolean =>
      declaration.getChildByName([`[${symbol}]`]) !== undefined;
    return [
      head === name ? "" : code(head),
      text,
      has("asyncDispose") ? "Supports `await using`." : "",
    ];
  }

  #row(field: DeclarationReflection): string[] {
    const { type, comment } = field.getSignature ?? field;
    return [
      `\`${field.name}${field.flags.isOptional ? "?" : ""}\``,
      `\`${typeText(type)}\``,
      this.#text(comment?.getTag("@defaultValue")?.content),
      this.#text(comment?.summary),
    ];
  }

  #inherited(declaration: DeclarationReflection): DeclarationReflection[] {
    const shown = [...this.#outline.values()].map((section) => section.declaration);
    return membersOf(declaration)
      .filter((member) => isMethod(member) && !this.#outline.has(member))
      .flatMap((member) => shown.filter((each) => originOf(each) === originOf(member)));
  }

  #comment(comment: Comment | undefined): string {
    if (comment === undefined) return "";
    const errors = comment
      .getTags("@throws")
      .map(({ content }) => `- ${this.#text(content).replaceAll("\n", " ")}`);
    return paragraphs([
      this.#text(comment.summary),
      errors.length === 0 ? "" : `**Throws**\n\n${errors.join("\n")}`,
      ...comment.getTags("@example").map(({ content }) => `**Example**\n\n${this.#text(content)}`),
    ]);
  }

  #text(parts: readonly CommentDisplayPart[] = []): string {
    const texts = parts.map((part) => {
      if (part.kind !== "inline-tag") return part.text;
      assert.ok(part.target instanceof Reflection, `{@link ${part.text}} does not resolve`);
      return this.#link(part.target, part.text);
    });
    return texts.join("");
  }

  #links(label: string, targets: readonly Reflection[]): string {
    return targets.length === 0
      ? ""
      : `${label}: ${targets.map((each) => this.#link(each)).join(", ")}`;
  }

  #link(target: Reflection, text = target.name): string {
    const section = this.#outline.get(target.isSignature() ? target.parent : target);
    const url =
      section === undefined
        ? DESCRIBED_ELSEWHERE[target.name]
        : (section.page === this.#page ? "" : section.page) + anchorOf(section);
    assert.ok(url !== undefined, `${text} is not in the reference`);
    return `[\`${text}\`](${url})`;
  }
}
