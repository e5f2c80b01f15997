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
import { counted } from "../output/words.ts";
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
  inDefaultContext,
  nameOf,
  parseExport,
  pathOf,
} from "../schemas/transfer.ts";
import { typedPath } from "../user-input.ts";

type References = NonNullable<SchemaVersion["references"]>;

interface SchemaOptions extends ClientOptions {
  readonly type?: string;
  readonly reference?: References;
  readonly lenient?: boolean;
  readonly from?: string;
  readonly allContexts?: boolean;
}

/** The body of a request that registers a schema. */
interface GivenSchema {
  readonly schemaType: string;
  readonly schema: string;
  readonly references: References | undefined;
  readonly compatibilityPolicy?: "LENIENT";
}

const TYPES: Readonly<Record<string, string>> = {
  ".avsc": "avro",
  ".json": "json",
  ".proto": "protobuf",
};
const LENIENT = { compatibilityPolicy: "LENIENT" } as const;
const SUBJECT = "name of the subject, such as orders-value for the values of the topic orders";

export function define(command: Command, run: Run): void {
  const add = subcommandsOf<SchemaOptions>(command, run);
  add("list", "list the subjects with their latest versions", list);
  add("show", "print a schema", show)
    .argument("<subject>", SUBJECT)
    .argument("[version]", "version number (default: the latest)", wholeNumber(1));
  for (const each of [
    add("register", "add a schema to a subject, unless it is already registered", register),
    add("check", "exit with code 1 if a schema is invalid or incompatible", check),
  ]) {
    each
      .argument("<subject>", SUBJECT)
      .argument("<file>", "schema file, or - for standard input")
      .addOption(
        new Option(
          "--type <type>",
          "schema type (default: from the extension .avsc, .json or .proto)",
        ).choices(Object.values(TYPES)),
      )
      .option(
        "--reference <name=subject:version>",
        "a schema that this one imports; can be repeated",
        withReference,
      )
      .option(
        "--lenient",
        "allow new optional properties in open JSON Schema objects; register saves this setting for the subject",
      );
  }
  const from = `read from the registry at this URL, using the user:password in ${USER_VARIABLE}`;
  add("export", "print all versions and compatibility levels as JSON lines", exportAll).option(
    "--from <url>",
    from,
  );
  add("import", "import schema versions and compatibility levels, preserving ids", importAll)
    .argument("[file]", "output of proglog schema export (default: standard input)")
    .option("--from <url>", from)
    .option(
      "--all-contexts",
      "include subjects from other contexts, like :.staging:orders-value; ids may conflict",
    );
}

function withReference(text: string, before: References = []): References {
  const [, name, subject = "", version] = /^([^=]+)=(.+):(\d+)$/.exec(text) ?? [];
  if (name !== undefined) return [...before, { name, subject, version: Number(version) }];
  throw new InvalidArgumentError("Expected name=subject:version, such as money.proto=money:1.");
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
  const registry = ownRegistry(context);
  const path = versionsPath(subject);
  const body = await schemaIn(context, options, file);
  // Registering a schema sets the compatibility policy only for a subject's first version, so an existing subject needs
  // a separate request. Check the schema first, so that a rejected schema leaves the policy unchanged.
  if (options.lenient === true && (await registry(path).catch(ifUnregistered)) !== undefined) {
    await checkCompatible(registry, subject, file, body);
    await registry(pathOf("config", subject), "PUT", LENIENT);
  }
  const { id, version } = await registry<SchemaVersion>(path, "POST", body).catch(
    async (caught: unknown) => {
      const { code, message, details } = ProglogError.from(caught);
      if (details["error_code"] !== "409") throw caught;
      throw new ProglogError(code, message + (await adviceFor(registry, subject, body)), {
        details,
      });
    },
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
  await checkCompatible(registry, subject, file, await schemaIn(context, options, file));
  // A subject without versions passes every check, so point out that its name may be mistyped.
  if ((await registry(path).catch(ifUnregistered)) === undefined) {
    const meant = `${subject}-value`;
    if ((await registry(versionsPath(meant)).catch(() => undefined)) !== undefined) {
      throw invalid(
        `${subject} has no versions. To check that topic's value schema, use the subject ${meant}`,
      );
    }
    notice(context, `${subject} has no versions, so every valid schema is compatible`);
  }
  context.print({ subject, compatible: true }, printable(`${file} is compatible with ${subject}`));
}

function compare(
  registry: Registry,
  subject: string,
  body: GivenSchema,
): Promise<{ is_compatible: boolean; messages: string[] }> {
  return registry(`/compatibility${versionsPath(subject)}?verbose=true`, "POST", body);
}

async function checkCompatible(
  registry: Registry,
  subject: string,
  file: string,
  body: GivenSchema,
): Promise<void> {
  const { is_compatible: isCompatible, messages } = await compare(registry, subject, body);
  if (isCompatible) return;
  const advice = await adviceFor(registry, subject, body);
  throw invalid(`${file} is not compatible with ${subject}: ${messages.join("; ")}${advice}`);
}

/** The advice to append to an incompatibility error, if `--lenient` would help. */
async function adviceFor(registry: Registry, subject: string, body: GivenSchema): Promise<string> {
  if (body.schemaType !== "JSON" || body.compatibilityPolicy !== undefined) return "";
  const { is_compatible: isCompatible } = await compare(registry, subject, { ...body, ...LENIENT });
  return isCompatible ? ". To allow this, add --lenient" : "";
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
  else if (file !== "-") throw invalid("specify either a file or --from, not both");
  else for await (const line of exportOf(sourceOf(context, options))) lines.push(line);
  if (lines.length === 0) throw invalid("the input is empty");
  if (options.allContexts !== true) lines = inDefaultContext(context, lines);
  const { versions, rejected } = await importLines(context, lines);
  context.print({ versions }, `imported ${counted(versions, "version")}`);
  if (rejected === 0) return;
  throw invalid(
    `the import skipped ${counted(rejected, "item")}. Records that use a skipped version's id will fail to decode or be decoded with the wrong schema: fix the errors and run the import again`,
  );
}

function sourceOf(context: OperatorContext, { from, timeout }: SchemaOptions): Registry {
  return from === undefined ? ownRegistry(context) : otherRegistry(context, from, 1_000 * timeout);
}

async function schemaIn(
  context: Context,
  options: SchemaOptions,
  file: string,
): Promise<GivenSchema> {
  const { type = TYPES[extname(file).toLowerCase()], reference: references } = options;
  if (type === undefined) {
    throw invalid(`cannot infer the schema type from the file name ${file}: specify --type`);
  }
  const schema = await textOf(context, file);
  if (type === "json" && /"type"\s*:\s*"record"/.test(schema)) {
    notice(
      context,
      `${file} is being parsed as JSON Schema but looks like Avro: to parse it as Avro, add --type avro`,
    );
  }
  return {
    schemaType: type.toUpperCase(),
    schema,
    references,
    ...(options.lenient === true && LENIENT),
  };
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
