import { errorText, misconfigured, printable, ProglogError } from "#base";
import { firstSet, type Variables } from "./address.ts";
import { installedAwsProviders } from "./installed-aws.ts";

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

/**
 * Returns the credentials for a request. It is called for every request, so it must do its own caching and renewal. If
 * S3 rejects the credentials, it is called again with them as `rejected`, and the request is retried if it returns
 * different ones.
 */
export type CredentialProvider = (rejected?: Credentials) => Promise<Credentials>;

export function isSameCredentials(a: Credentials, b: Credentials): boolean {
  return (
    a.accessKeyId === b.accessKeyId &&
    a.secretAccessKey === b.secretAccessKey &&
    a.sessionToken === b.sessionToken
  );
}

export function credentialProvider(
  source: "env" | "aws" | CredentialProvider,
  env: Variables,
): CredentialProvider {
  if (source === "env") {
    const credentials = fromVariables(env);
    return () => Promise.resolve(credentials);
  }
  const provider = source === "aws" ? amazonsProvider() : source;
  return (rejected) =>
    provider(rejected).catch((cause: unknown) => {
      const reason = printable(errorText(cause));
      // Retryable, because the service that issues credentials may only be down temporarily.
      throw new ProglogError("UNAVAILABLE", `no credentials for S3 were found: ${reason}`);
    });
}

function fromVariables(env: Variables): Credentials {
  const read = (name: string): string | undefined => {
    const value = firstSet(env[name]);
    // Validate here, because Node would reject such a header with an error that quotes the secret.
    if (value === undefined || /^[ -~]+$/.test(value)) return value;
    throw misconfigured(`${name} contains a character that is not printable ASCII`);
  };
  const accessKeyId = read("AWS_ACCESS_KEY_ID");
  const secretAccessKey = read("AWS_SECRET_ACCESS_KEY");
  if (accessKeyId === undefined || secretAccessKey === undefined) {
    throw misconfigured(
      "S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use " +
        "--archive-credentials aws for a profile or a role",
    );
  }
  return { accessKeyId, secretAccessKey, sessionToken: read("AWS_SESSION_TOKEN") };
}

/** The part of `@aws-sdk/credential-provider-node` that is used. */
export interface AwsProviders {
  defaultProvider(options: { readonly ignoreCache: boolean }): () => Promise<Credentials>;
}

/**
 * Wraps the AWS SDK's credential provider, and recreates it when S3 rejects the credentials. Keys from a credentials
 * file have no expiry time, so the SDK's provider would otherwise cache them forever. The SDK also caches the file's
 * content, so `ignoreCache` is needed to read the file again.
 */
export function renewingProvider(providers: AwsProviders): CredentialProvider {
  const create = (): (() => Promise<Credentials>) =>
    providers.defaultProvider({ ignoreCache: true });
  let provider = create();
  return async (rejected) => {
    const asked = provider;
    const credentials = await asked();
    if (rejected === undefined || !isSameCredentials(credentials, rejected)) return credentials;
    // Requests that are rejected together share one renewal.
    if (provider === asked) provider = create();
    return provider();
  };
}

function amazonsProvider(): CredentialProvider {
  const providers = installedAwsProviders() as AwsProviders | undefined;
  if (providers !== undefined) return renewingProvider(providers);
  throw misconfigured(
    "--archive-credentials aws needs a package that is not installed alongside proglog: " +
      "run `npm install @aws-sdk/credential-provider-node` in the project that uses proglog, or add -g if proglog is installed globally",
  );
}
