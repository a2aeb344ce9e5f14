s/^mod wire;/&\nmod old;\n#[allow(unused_imports)]\nuse old::*;/
