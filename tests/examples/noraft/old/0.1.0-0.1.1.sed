s/handle_snapshot_installed\(last, config.clone\(\)\)/handle_snapshot_installed(config.clone(), last)/
