npx harness app --scenario scenario.mjs --recover-within 5s \
  --workers 1 --postgres empty --env NODE_ENV=production \
  -- npx strapi start
