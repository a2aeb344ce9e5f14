"""The parts of `.ci/api`."""
