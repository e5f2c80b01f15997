import { type Clock, type JobRunner, misconfigured, printable, systemClock } from "#base";
import { isTarName, s3Words } from "./advice.ts";
import { CopiedHeadStore } from "./copied-head.ts";
import { DirectoryStore } from "./directory-store.ts";
import type { ObjectStore } from "./object-store.ts";
import { DEFAULT_REGION, parseAddress } from "./s3/address.ts";
import { type CredentialProvider, credentialProvider } from "./s3/credentials.ts";
import { encryptionHeaders, type EncryptionOptions } from "./s3/s3-client.ts";
import { S3Store } from "./s3/s3-store.ts";
import { TarReader } from "./tar.ts";

export interface StoreOptions extends EncryptionOptions {
  /** The URL of an S3 server. Default: `AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`, or Amazon's. */
  readonly endpoint?: string | undefined;
  /** Default: `AWS_REGION`, `AWS_DEFAULT_REGION`, or `us-east-1`. */
  readonly region?: string | undefined;
  /**
   * The source of the S3 credentials: environment variables (`"env"`, the default), the AWS SDK's provider chain
   * (`"aws"`), or a custom provider.
   */
  readonly credentials?: "env" | "aws" | CredentialProvider | undefined;
  /** The `AWS_*` variables. */
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock?: Clock | undefined;
  /** Runs the uploads and downloads of large objects in worker threads. */
  readonly jobs?: JobRunner | undefined;
  /** Called at most once per distinct warning, such as that the bucket has versioning enabled. */
  readonly onWarning?: ((message: string) => void) | undefined;
}

/** The kind of store at a location. `-` is a tar file on standard output. */
export function storeKind(location: string): "s3" | "tar" | "directory" {
  if (/^s3:\/\//i.test(location)) return "s3";
  return location === "-" || isTarName(location) ? "tar" : "directory";
}

/**
 * Creates the store for a location: `s3://bucket/prefix`, a directory, or a tar file (read-only). This does no I/O, and
 * the store need not be closed. Throws `CONFIGURATION` if the location is invalid or the S3 credentials are missing.
 */
export function openStore(location: string, options: StoreOptions): ObjectStore {
  const clock = options.clock ?? systemClock;
  if (storeKind(location) === "s3") {
    const address = parseAddress(location, options);
    const credentials = credentialProvider(options.credentials ?? "env", options.env);
    const warned = new Set<string>();
    const warn = (message: string): void => {
      if (!warned.has(message)) options.onWarning?.(message);
      warned.add(message);
    };
    const encryption = encryptionHeaders(options);
    const store = new S3Store(address, { credentials, encryption, clock, warn }, options.jobs);
    // Build the flags for the commands that error messages suggest. Include settings that came from environment
    // variables, because those variables may not be set in the operator's shell.
    const words = s3Words(store.location, {
      endpoint: address.endpoint,
      region: address.region === DEFAULT_REGION ? options.region : address.region,
      credentials: options.credentials === "aws" ? "aws" : undefined,
      encryption: options.encryption === "default" ? undefined : options.encryption,
      kmsKey: options.kmsKey,
    });
    return new CopiedHeadStore(store, words);
  }
  if (location === "-") {
    throw misconfigured(
      "a backup cannot be read from standard input, because its list of objects is at the end of the file. " +
        "Save it as FILE.tar, or unpack it with `tar -x -C DIRECTORY`, and pass that path",
    );
  }
  const scheme = /^([a-z][a-z\d+.-]+):\//i.exec(location)?.[1];
  if (location === "" || scheme !== undefined) {
    throw misconfigured(
      `${scheme === undefined ? "an empty string" : `a URL starting with "${printable(scheme)}:"`} is not a valid archive location. ` +
        "Use s3://BUCKET/PREFIX or a directory; the URL of an S3 server belongs in AWS_ENDPOINT_URL",
    );
  }
  // A backup would otherwise create a directory with this name.
  if (/\.(tar\.(gz|bz2|xz|zst|lz4)|tgz|zip)$/i.test(location)) {
    throw misconfigured(
      `${printable(location)} names a compressed file, which proglog neither writes nor reads. ` +
        "Use FILE.tar. To compress a backup, use a pipe: proglog backup - | gzip > FILE.tar.gz",
    );
  }
  return storeKind(location) === "tar"
    ? new CopiedHeadStore(new TarReader(location))
    : new DirectoryStore(location, clock, options.jobs);
}
