/** What the commands that use an archive share. */
import { Option } from "commander";
import type { Command } from "commander";
import { type ObjectStore, openStore, retrying, storeKind } from "../../archive/index.ts";
import { asMeant, keepAlive, ProglogError, systemClock, systemRandom } from "../../base/index.ts";
import * as limits from "../limits.ts";
import { notice } from "../output/notice.ts";
import { progressBar } from "../output/progress-bar.ts";
import type { CommonOptions, Context } from "../run.ts";
import { typedPath, variable } from "../user-input.ts";

export interface StoreChoice extends CommonOptions {
  readonly archiveEndpoint?: string;
  readonly archiveRegion?: string;
  readonly archiveCredentials?: "env" | "aws";
}

/** They have the names and variables of the agent's settings, so that one environment serves both. */
export function addStoreOptions(command: Command): Command {
  const options = [
    new Option(
      "--archive-endpoint <url>",
      "URL of the S3 service (default: AWS_ENDPOINT_URL, or that of AWS)",
    ),
    new Option("--archive-region <region>", "region of the bucket (default: AWS_REGION)"),
    new Option(
      "--archive-credentials <source>",
      "env, the default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; aws: also profiles and roles",
    ).choices(["env", "aws"]),
  ];
  for (const option of options) command.addOption(option.helpGroup("S3 options:"));
  return command.option("--json", "print one JSON object");
}

/** A typed location, with `~` expanded in a path. */
export function locationOf(text: string): string {
  const meant = asMeant(text);
  return meant === "" || meant === "-" || meant.includes("://") ? meant : typedPath(text);
}

/** Opens a store, and fails soon if it does not answer: later requests wait much longer for it. */
export async function reachStore(
  context: Context,
  location: string,
  options: StoreChoice,
): Promise<ObjectStore> {
  const { env, signal } = context;
  const credentials =
    options.archiveCredentials ?? variable(env, "PROGLOG_ARCHIVE_CREDENTIALS") ?? "env";
  if (credentials !== "env" && credentials !== "aws") {
    throw new ProglogError("CONFIGURATION", "PROGLOG_ARCHIVE_CREDENTIALS must be env or aws");
  }
  const store = openStore(location, {
    endpoint: options.archiveEndpoint ?? variable(env, "PROGLOG_ARCHIVE_ENDPOINT"),
    region: options.archiveRegion ?? variable(env, "PROGLOG_ARCHIVE_REGION"),
    credentials,
    env,
    onWarning: (text) => notice(context, text),
  });
  if (storeKind(location) !== "s3") return store;
  const look = async (): Promise<void> => {
    const objects = store.list("head", { signal })[Symbol.asyncIterator]();
    await objects.next();
    await objects.return?.();
  };
  const patience = { clock: systemClock, random: systemRandom, signal };
  const onRetry = (error: ProglogError): void => noticeRetry(context, error);
  await retrying(look, { ...patience, giveUpAfterMs: limits.firstContactMs, onRetry });
  return store;
}

export function noticeRetry(context: Context, error: ProglogError): void {
  notice(context, `${error.message}; trying again`);
}

/** Shows a share from 0 to 1. */
type ShowProgress = (share: number, doneBytes: number) => void;

/** Runs long work with a progress bar. `whenInterrupted` says what a signal has left, and what to do. */
export async function withProgress<T>(
  context: Context,
  whenInterrupted: string,
  work: (show: ShowProgress) => Promise<T>,
): Promise<T> {
  const progress = context.terminal.progress();
  const startedAtMs = performance.now();
  const show: ShowProgress = (share, doneBytes) => {
    if (context.json) return;
    progress.show(() => progressBar(share, doneBytes, performance.now() - startedAtMs));
  };
  // The waits between retries do not keep the process alive.
  const release = keepAlive();
  try {
    return await work(show);
  } catch (error) {
    const isInterrupted = context.signal.aborted && ProglogError.from(error).code === "CANCELLED";
    if (isInterrupted)
      context.report(new ProglogError("CANCELLED", `interrupted. ${whenInterrupted}`));
    throw error;
  } finally {
    progress.clear();
    release();
  }
}

function timeText(timeMs: number): string {
  return new Date(timeMs).toISOString();
}

/** `2026-12-24T09:41:00.000Z (index 7)`. */
export function pointText(point: { readonly index: number; readonly appendedAt: number }): string {
  return `${timeText(point.appendedAt)} (index ${point.index})`;
}

export function pointJson(point: { readonly index: number; readonly appendedAt: number }): object {
  return { index: point.index, time: timeText(point.appendedAt) };
}

/** A location for a suggested command. Without its S3 options, that command would contact Amazon. */
export function locationWords(location: string, options: StoreChoice): string {
  const flags = Object.entries({
    "--archive-endpoint": options.archiveEndpoint,
    "--archive-region": options.archiveRegion,
    "--archive-credentials": options.archiveCredentials,
  }).flatMap(([flag, value]) => (value === undefined ? [] : [flag, value]));
  return [location, ...(storeKind(location) === "s3" ? flags : [])].map(shellWord).join(" ");
}

/** The text as one word of a shell command. */
export function shellWord(text: string): string {
  return /^[\w.:/@+-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
