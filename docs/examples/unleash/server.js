require("unleash-server").start();
