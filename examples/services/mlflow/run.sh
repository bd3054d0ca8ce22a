npx harness app --scenario scenario.mjs --recover-within 5s \
  --workers 1 --postgres empty --env MLFLOW_DISABLE_TELEMETRY=true --env MLFLOW_SERVER_ENABLE_JOB_EXECUTION=false \
  -- 'mlflow server --workers 1 --port $PORT --backend-store-uri postgresql+psycopg2://'
