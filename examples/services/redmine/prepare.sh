cd /usr/share/redmine
bin/rake db:migrate && REDMINE_LANG=en bin/rake redmine:load_default_data &&
  psql -c "insert into settings (name, value) values ('rest_api_enabled', '1'); update users set must_change_passwd = false"
