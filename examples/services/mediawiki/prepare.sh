rm -f wiki/LocalSettings.php
php wiki/maintenance/install.php --confpath wiki --dbtype postgres --dbserver $PGHOST --dbport $PGPORT --dbname $PGDATABASE --dbuser $PGUSER --dbpass $PGPASSWORD --pass only-a-test-1 Shop Ann &&
  echo '$wgDBport = getenv("PGPORT"); $wgDBpassword = getenv("PGPASSWORD");' >>wiki/LocalSettings.php
