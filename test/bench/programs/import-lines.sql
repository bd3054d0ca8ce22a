create table lines (job text, n int, primary key (job, n));
