// Chooses a placeholder for each value of a job's data that the source does not show.

/** Placeholders for job data, chosen by the field's name. */
const PLACEHOLDERS: readonly (readonly [RegExp, unknown])[] = [
  [/e?mail(Address)?$|^(to|b?cc|from|replyTo|recipient)$/i, "user{id}@example.com"],
  [/(url|link)$/i, "https://example.com/{id}"],
  [/(amount|count|quantity|price|total)$/i, 1],
  // A limit of 1 would refuse the second delivery, and so hide what the job does with it.
  [/([lL]imit|[qQ]uota)$|^max([A-Z_]|$)/, 100],
  [/^(attempts?|retries|priority|delay)$|[a-z](Ms|Seconds|_ms|_seconds)$/, 1],
  [/^(is|has|should)[A-Z_]/, false],
];

/** A job's data as JSON. */
export const formatJobData = (data: object): string =>
  JSON.stringify(data, (field, value: unknown) => {
    const isData = typeof value !== "object" || Array.isArray(value) || Object(value).constructor === Object;
    if (value !== undefined && isData) return value;
    return PLACEHOLDERS.find(([name]) => name.test(field))?.[1] ?? "{id}";
  });
