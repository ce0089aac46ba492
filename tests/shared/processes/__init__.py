"""Run other programs and redislock's commands, and observe processes."""
