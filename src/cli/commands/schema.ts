import { createReadStream } from "node:fs";
import { extname } from "node:path";
import { addAbortSignal } from "node:stream";
import { type Command, InvalidArgumentError, Option } from "commander";
import {
  decodeText,
  ifUnregistered,
  invalid,
  printable,
  printableField,
  ProglogError,
  schemaLines,
  versionsPath,
} from "#base";
import type { SchemaVersion } from "#base";
import { type ClientOptions, wholeNumber } from "../client-options.ts";
import { type OperatorContext, subcommandsOf } from "../operator.ts";
import { notice } from "../output/notice.ts";
import { table } from "../output/table.ts";
import type { Context, Run } from "../run.ts";
import {
  about,
  otherRegistry,
  ownRegistry,
  readWhole,
  type Registry,
  USER_VARIABLE,
} from "../schemas/registry.ts";
import {
  type ExportLine,
  exportOf,
  importLines,
  nameOf,
  parseExport,
} from "../schemas/transfer.ts";
import { typedPath } from "../user-input.ts";

type References = NonNullable<SchemaVersion["references"]>;

interface SchemaOptions extends ClientOptions {
  readonly type?: string;
  readonly reference?: References;
  readonly from?: string;
}

const TYPES: Readonly<Record<string, string>> = {
  ".avsc": "avro",
  ".json": "json",
  ".proto": "protobuf",
};
const SUBJECT = "name of the subject, such as orders-value for the values of the topic orders";

export function define(command: Command, run: Run): void {
  const add = subcommandsOf<SchemaOptions>(command, run);
  add("list", "list the subjects with their latest versions", list);
  add("show", "print a schema", show)
    .argument("<subject>", SUBJECT)
    .argument("[version]", "number of the version (default: the latest)", wholeNumber(1));
  for (const each of [
    add("register", "add a schema to a subject, unless the subject has it", register),
    add("check", "end with exit code 1 if a schema is invalid or incompatible", check),
  ]) {
    each
      .argument("<subject>", SUBJECT)
      .argument("<file>", "file with the schema; -: standard input")
      .addOption(
        new Option(
          "--type <type>",
          "kind of the schema (default: by .avsc, .json or .proto)",
        ).choices(Object.values(TYPES)),
      )
      .option(
        "--reference <name=subject:version>",
        "a schema that this one imports; can be repeated",
        withReference,
      );
  }
  const from = `read the registry at this URL, as the user:password in ${USER_VARIABLE}`;
  add("export", "print all versions and compatibility levels as JSON lines", exportAll).option(
    "--from <url>",
    from,
  );
  add("import", "copy versions with their ids, and compatibility levels", importAll)
    .argument("[file]", "output of proglog schema export (default: standard input)")
    .option("--from <url>", from);
}

function withReference(text: string, before: References = []): References {
  const [, name, subject = "", version] = /^([^=]+)=(.+):(\d+)$/.exec(text) ?? [];
  if (name !== undefined) return [...before, { name, subject, version: Number(version) }];
  throw new InvalidArgumentError("Give it like money.proto=money:1.");
}

async function list(context: OperatorContext): Promise<void> {
  const registry = ownRegistry(context);
  const rows: string[][] = [];
  for (const subject of await registry<string[]>("/subjects")) {
    const {
      version,
      id,
      schemaType: type = "AVRO",
    } = await registry<SchemaVersion>(`${versionsPath(subject)}/latest`);
    if (context.json) context.out.json({ subject, version, id, type });
    rows.push([subject, String(version), String(id), type]);
  }
  if (context.json) return;
  context.out.line(
    rows.length === 0
      ? "there are no schemas"
      : table([["subject", "version", "id", "type"], ...rows]),
  );
}

async function show(
  context: OperatorContext,
  _: SchemaOptions,
  subject: string,
  version = "latest",
): Promise<void> {
  const found = await ownRegistry(context)<SchemaVersion>(`${versionsPath(subject)}/${version}`);
  context.print(found, schemaLines(found).map(printableField).join("\n"));
}

async function register(
  context: OperatorContext,
  options: SchemaOptions,
  subject: string,
  file: string,
): Promise<void> {
  const body = await schemaIn(context, options, file);
  const { id, version } = await ownRegistry(context)<SchemaVersion>(
    versionsPath(subject),
    "POST",
    body,
  );
  context.print(
    { subject, version, id },
    printable(`${nameOf({ subject, version })} has the id ${id}`),
  );
}

async function check(
  context: OperatorContext,
  options: SchemaOptions,
  subject: string,
  file: string,
): Promise<void> {
  const registry = ownRegistry(context);
  const path = versionsPath(subject);
  const body = await schemaIn(context, options, file);
  const { is_compatible: compatible, messages } = await registry<{
    is_compatible: boolean;
    messages: string[];
  }>(`/compatibility${path}?verbose=true`, "POST", body);
  if (!compatible)
    throw invalid(`${file} is not compatible with ${subject}: ${messages.join("; ")}`);
  // The name may be mistyped.
  if ((await registry(path).catch(ifUnregistered)) === undefined) {
    const meant = `${subject}-value`;
    if ((await registry(versionsPath(meant)).catch(() => undefined)) !== undefined)
      throw invalid(`${subject} has no versions. For the values of that topic, check ${meant}`);
    notice(context, `${subject} has no versions, so every valid schema is compatible`);
  }
  context.print({ subject, compatible }, printable(`${file} is compatible with ${subject}`));
}

async function exportAll(context: OperatorContext, options: SchemaOptions): Promise<void> {
  const { out } = context;
  for await (const line of exportOf(sourceOf(context, options))) {
    out.line(printableField(JSON.stringify(line)));
    if (out.isFull) await out.flush();
  }
}

async function importAll(
  context: OperatorContext,
  options: SchemaOptions,
  file = "-",
): Promise<void> {
  let lines: ExportLine[] = [];
  if (options.from === undefined) lines = parseExport(await textOf(context, file));
  else if (file !== "-") throw invalid("both a file and --from are given: leave out one of them");
  else for await (const line of exportOf(sourceOf(context, options))) lines.push(line);
  if (lines.length === 0) throw invalid("the input is empty");
  const versions = await importLines(context, lines);
  context.print({ versions }, `imported ${versions} ${versions === 1 ? "version" : "versions"}`);
}

function sourceOf(context: OperatorContext, { from, timeout }: SchemaOptions): Registry {
  return from === undefined ? ownRegistry(context) : otherRegistry(context, from, 1_000 * timeout);
}

async function schemaIn(context: Context, options: SchemaOptions, file: string): Promise<object> {
  const { type = TYPES[extname(file)], reference: references } = options;
  if (type === undefined)
    throw invalid(`the name ${file} does not show the kind of schema: give --type`);
  const schema = await textOf(context, file);
  if (type === "json" && /"type"\s*:\s*"record"/.test(schema)) {
    notice(
      context,
      `${file} is read as JSON Schema, but looks like Avro: if it is, give --type avro`,
    );
  }
  return { schemaType: type.toUpperCase(), schema, references };
}

async function textOf(context: Context, file: string): Promise<string> {
  const input = file === "-" ? context.stdin() : createReadStream(typedPath(file));
  const bytes = await readWhole(addAbortSignal(context.signal, input), "it").catch(
    (caught: unknown) => {
      context.signal.throwIfAborted();
      throw about(`${file} cannot be read`, ProglogError.from(caught, "INVALID_ARGUMENT"));
    },
  );
  return decodeText(bytes, file, "INVALID_ARGUMENT");
}
