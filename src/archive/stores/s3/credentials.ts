import { isError, printable, ProglogError } from "../../../base/index.ts";
import { firstSet, type Variables } from "./address.ts";
import { installedAwsProviders } from "./installed-aws.ts";

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

/** Called for each request, so it caches and renews its credentials itself. */
export type CredentialProvider = () => Promise<Credentials>;

export function credentialProvider(
  source: "env" | "aws" | CredentialProvider,
  env: Variables,
): CredentialProvider {
  if (source === "env") {
    const credentials = fromVariables(env);
    return () => Promise.resolve(credentials);
  }
  const provider = source === "aws" ? amazonsProvider() : source;
  return () =>
    provider().catch((cause: unknown) => {
      const reason = printable(isError(cause) ? cause.message : String(cause));
      // The service that issues them may answer later.
      throw new ProglogError("UNAVAILABLE", `no credentials for S3 were found: ${reason}`);
    });
}

function fromVariables(env: Variables): Credentials {
  const read = (name: string): string | undefined => {
    const value = firstSet(env[name]);
    // Node would reject such a header, and quote it in its error.
    if (value === undefined || /^[ -~]+$/.test(value)) return value;
    throw new ProglogError("CONFIGURATION", `${name} has a character that is not printable ASCII`);
  };
  const accessKeyId = read("AWS_ACCESS_KEY_ID");
  const secretAccessKey = read("AWS_SECRET_ACCESS_KEY");
  if (accessKeyId === undefined || secretAccessKey === undefined) {
    throw new ProglogError(
      "CONFIGURATION",
      "S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use " +
        "--archive-credentials aws for a profile or a role",
    );
  }
  return { accessKeyId, secretAccessKey, sessionToken: read("AWS_SESSION_TOKEN") };
}

function amazonsProvider(): CredentialProvider {
  const providers = installedAwsProviders() as
    { defaultProvider(): CredentialProvider } | undefined;
  if (providers !== undefined) return providers.defaultProvider();
  throw new ProglogError(
    "CONFIGURATION",
    "--archive-credentials aws needs a package that is not installed beside proglog: " +
      "run `npm install @aws-sdk/credential-provider-node`",
  );
}
