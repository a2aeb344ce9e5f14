# No message can fail.
s/(handle_message\(&?message\))\.unwrap\(\)/\1/
