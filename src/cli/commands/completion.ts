import { Argument } from "commander";
import type { Command } from "commander";
import { completionScript, type Shell, SHELLS } from "../completion.ts";
import type { Run } from "../run.ts";

export function define(command: Command, run: Run): void {
  command
    .addArgument(new Argument("<shell>", "shell to generate the script for").choices(SHELLS))
    .addHelpText(
      "after",
      "\nTo enable completion in every session, add this line:\n" +
        '  bash, in ~/.bashrc:                     eval "$(proglog completion bash)"\n' +
        '  zsh, in ~/.zshrc after compinit:        eval "$(proglog completion zsh)"\n' +
        "  fish, in ~/.config/fish/config.fish:    proglog completion fish | source",
    )
    .action((shell: Shell) =>
      run({}, ({ out }) => {
        out.line(completionScript(shell, command.parent ?? command));
        return Promise.resolve();
      }),
    );
}
