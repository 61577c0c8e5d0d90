parallelism.default: 2
execution.checkpointing.interval: 1s
# An error of the sink fails the test, instead of being hidden by a restart.
restart-strategy.type: none

rest.address: 127.0.0.1
rest.bind-address: 127.0.0.1
jobmanager.bind-host: 127.0.0.1
taskmanager.bind-host: 127.0.0.1
