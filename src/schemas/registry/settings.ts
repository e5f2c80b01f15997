/** The routes `/config` and `/mode`. Without a subject, they apply to the whole registry. */
import { isDeepStrictEqual } from "node:util";
import { noSubject, registryError } from "./errors.ts";
import { reservation } from "./ids.ts";
import { tableFor } from "./reads.ts";
import {
  checkSubjectName,
  choice,
  flag,
  givenNumber,
  givenPolicy,
  readBody,
  rejectUnsupported,
} from "./request.ts";
import type { Call, Fields } from "./request.ts";
import { LEVELS, MODES } from "./rows.ts";
import type { Config, GlobalRow, Row, Settings, SubjectRow } from "./rows.ts";
import type { RegistryTable } from "./table.ts";

const UNSUPPORTED = [
  "alias",
  "compatibilityGroup",
  "defaultMetadata",
  "overrideMetadata",
  "defaultRuleSet",
  "overrideRuleSet",
];

function rowOf(table: RegistryTable, subject: string | undefined): GlobalRow | SubjectRow {
  return subject === undefined ? table.global : table.subject(subject);
}

/** Returns the updated row for a changed setting, or no rows if the setting already has that value. */
function rowsWith<Name extends keyof Settings>(
  table: RegistryTable,
  subject: string | undefined,
  name: Name,
  value: Settings[Name],
): Row[] {
  checkSubjectName(subject ?? "");
  const row = rowOf(table, subject);
  return isDeepStrictEqual(row[name], value) ? [] : [{ ...row, [name]: value }];
}

function lacks(
  table: RegistryTable,
  subject: string | undefined,
  name: keyof Settings,
): subject is string {
  return subject !== undefined && table.subject(subject)[name] === undefined;
}

export async function getConfig(call: Call, subject?: string): Promise<Config> {
  const table = await tableFor(call, subject);
  if (flag(call, "defaultToGlobal") || !lacks(table, subject, "config")) {
    return table.configOf(subject);
  }
  throw registryError(
    "noConfig",
    `Subject '${subject}' does not have subject-level compatibility configured`,
  );
}

function givenConfig(fields: Fields): Config {
  rejectUnsupported(fields, UNSUPPORTED);
  const { compatibility, compatibilityLevel, normalize } = fields;
  const level = choice(
    compatibility ?? compatibilityLevel,
    LEVELS,
    "invalidLevel",
    "compatibility level",
  );
  const policy = givenPolicy(fields);
  const config = {
    ...(level && { compatibilityLevel: level }),
    ...(policy && { compatibilityPolicy: policy }),
    ...(typeof normalize === "boolean" && { normalize }),
  };
  if (Object.keys(config).length > 0) return config;
  throw registryError(
    "invalidLevel",
    'The request body must contain "compatibility", "compatibilityPolicy" or "normalize"',
  );
}

/** Changes the given fields, and keeps the others. */
export function setConfig(call: Call, subject?: string): Promise<object> {
  const given = readBody(call, givenConfig);
  const { compatibilityLevel, ...others } = given;
  const response = { compatibility: compatibilityLevel, ...others };
  return call.store.change(call, (table) => {
    const inForce = table.configOf(subject);
    // A request that leaves a subject's configuration unchanged needs only the produce permission. kafkajs producers
    // set the compatibility level after their first registration, and would otherwise be denied.
    const isRepeated =
      subject !== undefined && isDeepStrictEqual({ ...inForce, ...given }, inForce);
    call.access.check(isRepeated ? "produce" : "administer", subject);
    if (!call.access.allows("administer", subject)) return { response };
    table.checkWritable(subject);
    const config = { ...rowOf(table, subject).config, ...given };
    return { response, rows: rowsWith(table, subject, "config", config) };
  });
}

export function deleteConfig(call: Call, subject?: string): Promise<Config> {
  return call.store.change(call, (table) => {
    call.access.check("administer", subject);
    if (lacks(table, subject, "config")) throw noSubject(subject);
    table.checkWritable(subject);
    return {
      response: table.configOf(subject),
      rows: rowsWith(table, subject, "config", undefined),
    };
  });
}

export async function getMode(call: Call, subject?: string): Promise<object> {
  const table = await tableFor(call, subject);
  if (flag(call, "defaultToGlobal") || !lacks(table, subject, "mode")) {
    return { mode: table.modeOf(subject) };
  }
  throw registryError("noMode", `Subject '${subject}' does not have subject-level mode configured`);
}

/**
 * Sets the mode of a subject or of the whole registry. A request for `IMPORT` mode may give `maxId`, the highest schema
 * id that it will import. All ids up to `maxId` are then reserved, even if the import later fails.
 */
export function setMode(call: Call, subject?: string): Promise<object> {
  const { mode, maxId } = readBody(call, (fields) => {
    const given = choice(fields["mode"], MODES, "invalidMode", "mode");
    return { mode: given, maxId: (given === "IMPORT" && givenNumber(fields, "maxId")) || 0 };
  });
  if (mode === undefined) {
    throw registryError("invalidMode", 'The request body must contain "mode"');
  }
  return call.store.change(call, (table) => {
    call.access.check("administer", subject);
    if (mode === "IMPORT") call.access.check("administer");
    if (mode === "IMPORT" && table.modeOf(subject) !== mode && !flag(call, "force")) {
      const names = subject === undefined ? [...table.subjects.keys()] : [subject];
      if (names.some((name) => table.versions(name).length > 0)) {
        throw registryError(
          "notPermitted",
          "Cannot import because schemas already exist: add force=true to import anyway",
        );
      }
    }
    const reserved = maxId >= table.nextId ? [reservation(maxId)] : [];
    return { response: { mode }, rows: [...reserved, ...rowsWith(table, subject, "mode", mode)] };
  });
}

export function deleteMode(call: Call, subject?: string): Promise<object> {
  return call.store.change(call, (table) => {
    call.access.check("administer", subject);
    if (lacks(table, subject, "mode")) throw noSubject(subject);
    return {
      response: { mode: table.modeOf(subject) },
      rows: rowsWith(table, subject, "mode", undefined),
    };
  });
}
