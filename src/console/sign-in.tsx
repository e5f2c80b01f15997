import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ProglogError } from "#clients/browser";
import { Button, Notice, PageHeader, sentence, TextField } from "./kit/index.ts";
import { signIn } from "./state/server.ts";

/** The sign-in form. It is shown instead of the requested page if the server requires a password. */
export function SignIn(): VNode {
  const [username, setUsername] = useState("");
  const [password, setPassword] = useState("");
  const [problem, setProblem] = useState<string>();
  const submit = (event: Event): void => {
    event.preventDefault();
    setProblem(undefined);
    signIn({ username, password }).catch((caught: unknown) =>
      setProblem(sentence(ProglogError.from(caught).message)),
    );
  };
  return (
    <main class="sign-in">
      <form class="card" onSubmit={submit}>
        <PageHeader title="Sign in" />
        <TextField
          label="User"
          autocomplete="username"
          required
          autofocus
          value={username}
          onChange={setUsername}
        />
        <TextField
          label="Password"
          type="password"
          autocomplete="current-password"
          required
          value={password}
          onChange={setPassword}
        />
        {problem && <Notice tone="danger">{problem}</Notice>}
        <Button submit kind="primary">
          Sign in
        </Button>
      </form>
    </main>
  );
}
