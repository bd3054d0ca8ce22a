CREATE TABLE once (name text PRIMARY KEY, done_at timestamptz NOT NULL DEFAULT now());
