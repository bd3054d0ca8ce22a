// What a connection's port says about its protocol. An SMTP client waits for the server to speak, so its bytes cannot
// tell.
export const WEB_PORTS = [80, 443, 3_000, 8_000, 8_080, 8_443];
export const MAIL_PORTS = [25, 587, 1_025, 2_525, 2_587];
export const TLS_MAIL_PORTS = [465, 2_465];

/** The stores whose data Holdfast can neither read nor restore. */
export const UNSEEN_STORES: Readonly<Record<number, string>> = {
  1433: "SQL Server",
  3306: "MySQL",
  5672: "RabbitMQ",
  9042: "Cassandra",
  9092: "Kafka",
  27017: "MongoDB",
};

/** The stores that a run provides itself. */
export const OWN_STORES: Readonly<Record<number, string>> = { 5432: "PostgreSQL", 6379: "Redis" };
