/** The admin requests for users, which are defined in a file. */
import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type {
  ALTER_USER_SCRAM_CREDENTIALS,
  DESCRIBE_USER_SCRAM_CREDENTIALS,
} from "../messages/index.ts";
import { mapElements } from "./elements.ts";

const MECHANISMS = [
  ["SCRAM-SHA-256", 1],
  ["SCRAM-SHA-512", 2],
] as const;

/** A request without names describes all users. */
export async function describeUserScramCredentials(
  request: RequestOf<typeof DESCRIBE_USER_SCRAM_CREDENTIALS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DESCRIBE_USER_SCRAM_CREDENTIALS>> {
  if (!call.isAllowedSomewhere) {
    const errorMessage = "the client needs permission to administer the cluster";
    return { errorCode: KAFKA_ERROR.clusterDenied, errorMessage, results: [] };
  }
  const users = call.services.authentication?.users();
  const asked = request.users ?? [];
  const repeats = new Map<string, boolean>();
  await mapElements(call, asked.length > 0 ? asked : (users?.values() ?? []), ({ name }) =>
    repeats.set(name, repeats.has(name)),
  );
  const results = await mapElements(call, repeats, ([user, isRepeated]) => {
    const keys = users?.get(user)?.keys;
    if (isRepeated) {
      const errorMessage = "the request lists this user more than once";
      return { user, errorCode: KAFKA_ERROR.repeatedResource, errorMessage };
    }
    if (keys === undefined) {
      return {
        user,
        errorCode: KAFKA_ERROR.unknownResource,
        errorMessage: "there is no such user",
      };
    }
    const credentialInfos = MECHANISMS.map(([name, mechanism]) => ({
      mechanism,
      iterations: keys[name].iterations,
    }));
    return { user, errorCode: KAFKA_ERROR.none, credentialInfos };
  });
  return { errorCode: KAFKA_ERROR.none, results };
}

export async function alterUserScramCredentials(
  { deletions, upsertions }: RequestOf<typeof ALTER_USER_SCRAM_CREDENTIALS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof ALTER_USER_SCRAM_CREDENTIALS>> {
  const errorCode = KAFKA_ERROR.policyViolation;
  const errorMessage =
    "proglog's users are kept in a file: edit --kafka-users-file on each server, and generate its lines with proglog kafka-user";
  const users = new Set<string>();
  await mapElements(call, [...deletions, ...upsertions], ({ name }) => users.add(name));
  return { results: Array.from(users, (user) => ({ user, errorCode, errorMessage })) };
}
