import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import * as path from "node:path";
import {
  ANY_PEER,
  createAuthority,
  createPkcs12,
  isClientCertificate,
  isClientName,
  readAnyPair,
  isClusterName,
  issueCertificate,
} from "#server/auth";
import type { IssueOptions, KeyPairPem, PemPair } from "#server/auth";
import { misconfigured, ProglogError } from "#base";
import { hostsForCertificate } from "./hosts.ts";

/** The paths of a certificate and its key. */
export interface CertificateFiles {
  readonly cert: string;
  readonly key: string;
}

/** The name of a server becomes a host name in the certificate, and a part of the file name. */
const SERVER_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;
/** Characters of client names that some file systems do not allow in file names. */
const NOT_IN_FILE_NAMES = /[ :/]/g;
/** The syntax of a valid `--node-name`. Servers reject a peer certificate whose name does not match this pattern. */
const NODE_NAME = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;
const AUTHORITY = "ca";
/** The file name for the wildcard peer certificate (named `*`), which all servers can share. */
const ALL_PEERS = "peers";

/** Creates a CA. Rejects if the files exist, because replacing them would invalidate its certificates. */
export async function initAuthority(
  folder: string,
  name: string,
  days?: number,
): Promise<CertificateFiles> {
  const files = filesOf(folder, AUTHORITY);
  await mkdir(folder, { recursive: true, mode: 0o700 });
  return write(files, await createAuthority(name, { days }));
}

/**
 * Creates a certificate in the folder of the authority that signs it. The file name is `name`, with `_` in place of
 * spaces, colons and slashes.
 */
export async function issueFromFiles(
  folder: string,
  given: Omit<IssueOptions, "authority">,
): Promise<CertificateFiles> {
  const { kind } = given;
  // A peer certificate must match the server's `--node-name`, which the server converts to lower case.
  const name = kind === "peer" ? given.name.toLowerCase() : given.name;
  if (kind === "peer" && !isClusterName(given.clusterName ?? "")) {
    const rule = "lower-case letters, digits, dots, hyphens and underscores";
    const sentence = `--cluster-name ${JSON.stringify(given.clusterName)} may contain only ${rule}`;
    throw misconfigured(sentence);
  }
  const options = { ...given, name, hosts: hostsForCertificate(given.hosts ?? []) };
  const fileName = kind === "peer" && name === ANY_PEER ? ALL_PEERS : fileNameOf(name, kind);
  const certified = kind === "server" ? { ...options, name: name.toLowerCase() } : options;
  const advice = "create one with proglog certs init";
  const { pem: authority } = await readFiles(filesOf(folder, AUTHORITY), "the CA", advice);
  return write(filesOf(folder, fileName), await issueCertificate({ ...certified, authority }));
}

/** The path and password of a PKCS #12 file, from which a browser can import a client's certificate and key. */
export interface BrowserFile {
  readonly file: string;
  readonly password: string;
}

/**
 * Bundles a client's certificate and key into `<name>.p12`. Overwriting an existing bundle is safe, because it holds
 * only copies of those two files.
 */
export async function writeBrowserFile(folder: string, name: string): Promise<BrowserFile> {
  const fileName = fileNameOf(name, "client");
  const advice = "create one with proglog certs issue --kind client";
  const files = filesOf(folder, fileName);
  const pair = await readFiles(files, "the client's certificate", advice);
  // On a case-insensitive file system, the name `CA` matches the CA's own files.
  if (!isClientCertificate(pair.certificate)) {
    const message = `${files.cert} is not a client certificate, so its key must not be imported into a browser: ${advice}`;
    throw misconfigured(message);
  }
  const { bytes, password } = createPkcs12(pair, `proglog ${name}`);
  const file = path.join(folder, `${fileName}.p12`);
  try {
    await rm(file, { force: true });
    await writeFile(file, bytes, { flag: "wx", mode: 0o600 });
  } catch (cause) {
    throw misconfigured(`${file}: ${ProglogError.from(cause).message}`, cause);
  }
  return { file, password };
}

/** Throws `CONFIGURATION` if a certificate of this kind cannot have the name. */
function fileNameOf(name: string, kind: IssueOptions["kind"]): string {
  const problem = problemOfName(name, kind);
  if (problem !== undefined) throw misconfigured(`--name ${JSON.stringify(name)}: ${problem}`);
  return name.replaceAll(NOT_IN_FILE_NAMES, "_");
}

function problemOfName(name: string, kind: IssueOptions["kind"]): string | undefined {
  if (name === AUTHORITY) return "this name is reserved for the CA's files";
  if (kind === "client" && !isClientName(name)) {
    return (
      "a client name may contain up to 64 letters, digits, spaces and ._@:/-, must begin with a letter or " +
      "a digit, and must not begin with node:"
    );
  }
  if (kind === "server" && !SERVER_NAME.test(name)) {
    return "a server name must be a host name without a port; add more names with --host";
  }
  if (kind === "peer" && !NODE_NAME.test(name)) {
    return "a peer name must be a DNS label, like --node-name";
  }
  return undefined;
}

function filesOf(folder: string, name: string): CertificateFiles {
  return { cert: path.join(folder, `${name}.pem`), key: path.join(folder, `${name}-key.pem`) };
}

async function readFiles(
  { cert, key }: CertificateFiles,
  what: string,
  advice: string,
): Promise<PemPair> {
  try {
    const certificate = await readFile(cert);
    const privateKey = await readFile(key);
    return readAnyPair({ name: cert, bytes: certificate }, { name: key, bytes: privateKey });
  } catch (cause) {
    const { message } = ProglogError.from(cause);
    throw misconfigured(`${what} cannot be read: ${message}; ${advice}`, cause);
  }
}

/** Writes a certificate and its key, and fails if either file exists. The key file is readable only by its owner. */
async function write(files: CertificateFiles, pair: KeyPairPem): Promise<CertificateFiles> {
  try {
    await writeFile(files.key, pair.key, { flag: "wx", mode: 0o600 });
    await writeFile(files.cert, pair.cert, { flag: "wx" });
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    const why =
      code === "EEXIST"
        ? "the file already exists: choose another --dir, or delete the file if it is no longer needed"
        : ProglogError.from(cause).message;
    throw misconfigured(`${files.cert}: ${why}`, cause);
  }
  return files;
}
