// A real `sendmail` hands its mail to a spool on disk, from which a daemon sends it. Neither a private network nor a
// stub would stop that.

/** The variable that names the record of refusals, in which the replacement notes that it was run. */
export const SENDMAIL_REFUSALS_VARIABLE = "HOLDFAST_REFUSALS";
/** The target of the replacement's entry in that file. */
export const SENDMAIL_REFUSAL = "sendmail";
export const USUAL_SENDMAIL_PATHS = ["/usr/sbin/sendmail", "/usr/lib/sendmail", "/usr/bin/sendmail"];

/**
 * The program that replaces `sendmail`. It has no single quote, so that a shell can write it. Exit code 69 means
 * "unavailable".
 */
export const SENDMAIL_SCRIPT = `#!/bin/sh
echo "{\\"action\\":\\"mail\\",\\"target\\":\\"${SENDMAIL_REFUSAL}\\"}" >> "\${${SENDMAIL_REFUSALS_VARIABLE}:-/dev/null}"
echo "Holdfast does not run sendmail, because its mail would really be sent." >&2
exit 69
`;
