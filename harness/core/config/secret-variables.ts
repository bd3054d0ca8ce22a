import { readLoadedVariables } from "../env-files.ts";
import { UsageError } from "../errors.ts";
import { mapJsonStrings, registerSecret, SECRET_PLACEHOLDER_PATTERN } from "../secrets.ts";

/**
 * Replaces `{secret:NAME}` placeholders with values from the environment, or else from the project's `.env` files.
 * @throws UsageError if a variable is not set
 */
export function expandSecretPlaceholders<Value>(value: Value): Value {
  return mapJsonStrings(value, (text) =>
    text.replace(SECRET_PLACEHOLDER_PATTERN, (_, variable: string) => {
      const secret = process.env[variable] ?? readFromEnvFiles(variable);
      registerSecret(secret, variable);
      if (secret) return secret;
      throw new UsageError(
        `${text} needs a secret, and Holdfast does not store secrets. Set the variable ${variable} to the secret's value.`,
        {
          code: "BAD_VALUE",
        },
      );
    }),
  );
}

const readFromEnvFiles = (variable: string): string | undefined => readLoadedVariables(process.cwd())[variable];
