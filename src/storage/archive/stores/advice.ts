/** Formats the commands that error messages suggest, quoted so that an operator can paste them into a shell. */
import { shellWord } from "#base";
import type { ObjectStore } from "./object-store.ts";

/** The fields of a store that messages need. */
export type NamedStore = Pick<ObjectStore, "location" | "commandWords">;

/** The S3 settings that can be passed as command-line flags. */
export interface S3Flags {
  readonly endpoint?: string | undefined;
  readonly region?: string | undefined;
  readonly credentials?: string | undefined;
  readonly encryption?: string | undefined;
  readonly kmsKey?: string | undefined;
}

/**
 * The location and its flags as shell words. Without the flags, a suggested command would contact AWS instead of the
 * configured endpoint.
 */
export function s3Words(location: string, settings: S3Flags): string {
  const flags = Object.entries({
    "--archive-endpoint": settings.endpoint,
    "--archive-region": settings.region,
    "--archive-credentials": settings.credentials,
    "--archive-encryption": settings.encryption,
    "--archive-kms-key": settings.kmsKey,
  }).flatMap(([flag, value]) => (value === undefined || value === "" ? [] : [flag, value]));
  return [location, ...flags].map(shellWord).join(" ");
}

/** `"proglog COMMAND LOCATION FLAGS"`, with its quotes. */
export function commandText(command: string, store: NamedStore, flags: string): string {
  return `"proglog ${command} ${store.commandWords ?? shellWord(store.location)} ${flags}"`;
}

export function isTarName(location: string): boolean {
  return !/^s3:\/\//i.test(location) && /\.tar$/i.test(location);
}

/**
 * Instructions for rebuilding `head`, to be embedded in a sentence. A rebuild never overwrites an existing `head`, so
 * with `hasHead` they include moving it away first.
 */
export function rebuildSteps(
  store: NamedStore,
  { hasHead }: { readonly hasHead: boolean },
): string {
  const isTar = isTarName(store.location);
  const rebuilt = isTar ? { location: "DIRECTORY" } : store;
  return [
    ...(isTar ? ["unpack the tar file into a directory"] : []),
    ...(hasHead ? ['move the "head" object and any "head.NUMBER" files out of the archive'] : []),
    `run ${commandText("archive verify", rebuilt, "--rebuild")}`,
  ].join(", then ");
}
