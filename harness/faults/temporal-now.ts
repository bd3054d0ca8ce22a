/**
 * Makes `Temporal.Now` read `Date.now`, so that it follows a shifted or virtual clock. V8 gives it the system's time
 * directly. The function refers to nothing outside itself, because its source text is also preloaded into users'
 * programs.
 */
export function makeTemporalFollowDate(): void {
  // A user's program may run on an older Node, and some builds of Node leave Temporal out.
  if (typeof Temporal === "undefined") return;
  const instant = () => Temporal.Instant.fromEpochMilliseconds(Math.floor(Date.now()));
  const inZone = (zone: Temporal.TimeZoneLike = Temporal.Now.timeZoneId()) => instant().toZonedDateTimeISO(zone);
  Object.assign(Temporal.Now, {
    instant,
    zonedDateTimeISO: inZone,
    plainDateTimeISO: (zone?: Temporal.TimeZoneLike) => inZone(zone).toPlainDateTime(),
    plainDateISO: (zone?: Temporal.TimeZoneLike) => inZone(zone).toPlainDate(),
    plainTimeISO: (zone?: Temporal.TimeZoneLike) => inZone(zone).toPlainTime(),
  });
}
