//! Tests how Terraform modules are read.

use super::*;

const TERRAFORM: &str = include_str!("../../../tests/topics.tf");

#[test]
fn terraform_resources_are_expanded_with_their_variables() {
    let logs = "logs 2 2 all true 1 none";
    let groups = rows(&plan_of(TERRAFORM));
    assert_eq!(groups, ["shop.orders 2 1 all false 1 1", logs, "shop.audit 3 2 all false 1 1"]);

    // A `.tfvars` file replaces the default of `var.topics`.
    let files = [file("a.tfvars", "topics = { b = { replicas = 4 } }"), file("a.tf", TERRAFORM)];
    let plan = plan(&read(&files).unwrap(), &Flags::default()).unwrap();
    assert_eq!(rows(&plan), [logs, "shop.b 4 3 all false 1 1"]);
    assert_eq!(plan.groups[1].places["replication.factor"], "a.tfvars: line 1");

    // `count` makes copies too, up to a limit.
    let counted = "resource \"confluent_kafka_topic\" \"a\" {\ncount = 2\n\
                   topic_name = \"t${count.index}\"\n}";
    assert_eq!(rows(&plan_of(counted)), ["t0 t1 3 2 all false 1 none"]);
    assert_refused(&counted.replace('2', "9999999999"), "it expands");
}

#[test]
fn a_terraform_expression_is_evaluated_or_left_open() {
    let with =
        |expression| TERRAFORM.replace("replication = 2", &format!("replication = {expression}"));

    // Each of these expressions has the value 4.
    for four in [
        "length(var.topics) > 1 && !false ? 4 : 1",
        "try(var.topics.other.replicas, 4)",
        "try(tonumber(var.topics.other), 4)",
        "try([4, can(var.topics.other)][0], 1)",
        "length(toset([4, 3, 2, 1]))",
        "try({ n = 1, unused = var.topics.other }, { n = 4 }).n",
        "try([try(var.topics.other, 4)], [1])[0]",
        "try([var.topics.other, try(1, 2)][1], 4)",
        "lookup(local.shared, \"other\", max(1, 2) * 2)",
        "length(concat(keys(var.topics), split(\",\", \"a,b\")))",
        "slice(range(2, 9), 2, 3)[0]",
        "flatten([[1], [[4]]])[1]",
        "(values(var.topics).*.replicas)[1] + 2",
        "coalesce(null, tonumber(\"4\"))",
        "[for name, it in var.topics : it.replicas + 2 if name != \"audit\"][0]",
    ] {
        assert_eq!(settings(&with(four), Some("logs"), &[]).unwrap().replicas, 4, "{four}");
    }

    // These have no value that the files determine, or use what is not supported.
    assert_open(&with("var.other"), "line 19: var.other has no value");
    assert_open(&with("try(data.a.b, 3)"), "line 19: data.a cannot be evaluated");
    assert_open(&with("\"1\" == 1 ? 3 : 1"), "line 19: a comparison of different types");
    assert_open(&with("try(tonumber(\"x\"), 0) == 0 ? 1 : 3"), "value has the wrong type");
    assert_open(&with("\" ${~3}\""), "line 19: a `~`");
    assert_open(&with("[for it in toset([10, 2]) : it][0]"), "a set of numbers cannot");
    assert_open(&with("{} == {} ? 3 : 1"), "a comparison of lists or maps cannot");
    assert_open(&with("length(\"abc\")"), "this call of length() cannot");
    assert_open(&with("slice([1], 0, 2)[0]"), "a slice beyond its list cannot");
    assert_open(&with("length(flatten([var.other]))"), "var.other has no value");
    assert_refused(&with("length(range(99999999999))"), "it expands");
    assert_refused(&with("= 3"), "line 19: not valid Terraform");
    assert_open(&TERRAFORM.replace("merge", "zipmap"), "line 14: this call of zipmap()");
    assert_refused(&TERRAFORM.replace("aiven_", "other_"), "other_kafka_topic is not read");
}

#[test]
fn a_terraform_variable_follows_its_declaration() {
    // `one` is an expression that is 1 only if the declaration is applied to the value.
    for (declaration, value, one) in [
        ("nullable = false\ndefault = 1", "null", "var.n"),
        ("type = object({ a = number, b = set(number) })", "{ a = 1, b = [2, 10] }", "var.n.a"),
        ("type = number", "\"2.0\"", "var.n == 2 ? 1 : 3"),
        ("type = tuple([object({ a = optional(number, 1) })])", "[{}]", "try(var.n[0].a, 3)"),
    ] {
        let topic = format!("resource \"kafka_topic\" \"a\" {{ replication_factor = {one} }}");
        let module = format!("variable \"n\" {{\n{declaration}\n}}\n{topic}");
        let files = [file("a.tf", &module), file("a.tfvars", &format!("n = {value}"))];
        let plan = plan(&read(&files).unwrap(), &Flags::default()).unwrap();
        assert_eq!(plan.groups[0].settings.replicas, 1, "{declaration}");
    }
}

#[test]
fn a_misspelled_terraform_variable_gets_a_warning() {
    let files = [file("a.tf", TERRAFORM), file("a.tfvars", "topics = {}\ntopcis = {}")];
    let mut warnings = read(&files).unwrap().warnings;
    warnings.retain(|warning| warning.starts_with("a.tfvars"));
    let expected = "a.tfvars: line 2: no given file declares `topcis`; check its spelling";
    assert_eq!(Vec::from_iter(warnings), [expected]);
}

#[test]
fn two_resources_with_one_topic_name_are_both_checked_with_a_warning() {
    let resource = |label| format!("resource \"kafka_topic\" \"{label}\" {{ name = \"x\" }}\n");
    let plan = plan_of(&(resource("a") + &resource("b")));
    assert_eq!(plan.groups[0].topics.keys().collect::<Vec<_>>(), ["kafka_topic.b", "x"]);
    let expected = "file: line 2: a second topic is named x";
    assert!(
        plan.warnings.iter().any(|warning| warning.starts_with(expected)),
        "{:?}",
        plan.warnings
    );
}

#[test]
fn ordinary_terraform_mistakes_are_named() {
    let nested = format!("count = {}1{}", "(".repeat(70), ")".repeat(70));
    for (body, part) in [
        ("config = {\na = \"\\\"\"\nb = \"1\n}", "quotes on line 4"),
        ("count = -1", "line 2: the count is negative"),
        ("count = 0", "creates no topic"),
        (&nested, "line 2: too complex"),
    ] {
        assert_refused(&format!("resource \"kafka_topic\" \"a\" {{\n{body}\n}}"), part);
    }
    for (body, part) in [
        ("config = {\nmin.insync.replicas = 2\n}", "line 3: this key has dots"),
        ("config = { var.key = 2 }", "in parentheses if it is a reference"),
        ("config = { (var.key) = 2 }", "line 2: var.key has no value"),
    ] {
        assert_open(&format!("resource \"kafka_topic\" \"a\" {{\n{body}\n}}"), part);
    }
}

const MAIN: (&str, &str) = (
    "main.tf",
    "variable \"replicas\" { default = 3 }\n\
     resource \"kafka_topic\" \"a\" {\nname = \"a\"\nreplication_factor = var.replicas\n}",
);

/// Reads files from their names and texts, and gives their cluster as flags. Returns the first
/// group's replicas, and all warnings and doubts.
fn replicas(files: &[(&str, &str)]) -> Result<(u8, String), String> {
    let files: Vec<_> = files.iter().map(|(name, text)| file(name, text)).collect();
    let values = [(Key::MinIsr, "1"), (Key::Unclean, "false")].into();
    let flags =
        Flags { values, protocol: Some("4.1"), storage: Some("persistent"), ..Flags::default() };

    let plan = plan(&read(&files)?, &flags)?;
    let remarks = [doubts(&plan), Vec::from_iter(plan.warnings)].concat();
    Ok((plan.groups[0].settings.replicas, remarks.join("\n")))
}

#[test]
fn only_the_modules_own_folder_has_files_that_load_first() {
    // The module's own `terraform.tfvars` loads first, so `a.tfvars` overrides it without a
    // warning.
    let with = |name| replicas(&[MAIN, ("a.tfvars", "replicas = 2"), (name, "replicas = 1")]);
    assert_eq!(with("./terraform.tfvars"), Ok((2, String::new())));
    assert_eq!(with("src/../terraform.tfvars"), Ok((2, String::new())));

    // Files that load on request may be for different environments if they disagree.
    let same = [MAIN, ("a.tfvars", "replicas = 1"), ("b.tfvars", "\nreplicas=1")];
    assert_eq!(replicas(&same), Ok((1, String::new())));
    let (_, doubt) = with("prod/terraform.tfvars").unwrap();
    assert!(doubt.starts_with("prod/terraform.tfvars: line 1: this overrides a.tfvars: line 1"));
}

#[test]
fn a_child_module_is_not_merged_with_its_caller() {
    let error = replicas(&[("a.tf", "module \"m\" { replicas = 1 }"), ("m/main.tf", MAIN.1)]);
    assert!(error.unwrap_err().starts_with("m/main.tf: it is in another module than a.tf"));
}

#[test]
fn a_module_without_topics_is_refused_with_the_likely_cause() {
    assert_refused("module \"m\" {}", "line 1: topics in this module are not read");
    let topics =
        "variable \"t\" { default = {} }\nresource \"kafka_topic\" \"a\" { for_each = var.t }";
    assert_refused(topics, "its for_each is empty, because of var.t; name the .tfvars file");
    assert_refused("resource \"other\" \"a\" {}", "name a file that creates one of");
}

#[test]
fn a_topic_that_is_nested_in_another_resource_is_not_skipped_silently() {
    let with = |kind, body| {
        replicas(&[MAIN, ("b.tf", &format!("resource \"{kind}\" \"b\" {{\n{body}\n}}"))])
    };
    for (kind, body) in [
        ("yandex_mdb_kafka_cluster", "topic {}"),
        ("yandex_mdb_kafka_cluster", "dynamic \"topic\" {}"),
        ("kubernetes_manifest", "manifest = { kind = \"KafkaTopic\" }"),
    ] {
        assert!(with(kind, body).unwrap_err().contains("is not read"), "{body}");
    }
    assert!(with("kubectl_manifest", "yaml_body = file(\"a\")").unwrap().1.contains("is not read"));
    let unused = "count = 0\nmanifest = { kind = \"KafkaTopic\" }";
    assert_eq!(with("kubernetes_manifest", unused).unwrap().1, "");
    assert!(with("aiven_kafka", "kafka_user_config {}").unwrap().1.contains("is not read"));
    assert_eq!(with("kubernetes_manifest", "manifest = { kind = \"Secret\" }").unwrap().1, "");
}

#[test]
fn msk_resources_are_expanded_like_topics() {
    let msk = |repeat, text| {
        format!(
            "resource \"aws_msk_configuration\" \"a\" {{\n{repeat}\n\
             server_properties = {text}\n}}\n"
        )
    };

    // Only a configuration that has an instance counts, and there may be just one.
    let unused = msk("count = 0", "\"min.insync.replicas=3\"");
    let used = msk("for_each = { a = 2 }", "\"min.insync.replicas=${each.value}\"");
    assert_eq!(rows(&plan_of(&(used + &unused))), ["3 2 all false 1 none"]);
    assert_refused(&msk("count = 2", "\"\""), "a second cluster");
    assert_open(&msk("count = data.a.b", "\"\""), "no cluster in the files uses this");

    // The defaults of MSK do not count if the cluster has a configuration that is not in the files.
    let cluster = "resource \"aws_msk_cluster\" \"a\" {\nconfiguration_info {}\n}\n";
    let text = format!("{cluster}{}", MAIN.1);
    assert!(plan_of(&text).groups[0].unknown.contains(&Key::Unclean));
    assert_open(&text, "line 2: this configuration is not in");

    // Properties that cannot be evaluated are left open, unless flags give every setting.
    let unknown = msk("", "file(\"a\")");
    assert_open(&unknown, "this call of file()");
    let flags =
        [(Key::Replicas, "2"), (Key::MinIsr, "1"), (Key::Unclean, "false"), (Key::Flush, "1")];
    assert_eq!(settings(&unknown, None, &flags).unwrap().replicas, 2);
}

#[test]
fn a_variable_in_another_kind_of_file_is_not_ignored_silently() {
    for (name, text) in [("a.vars", "replicas = 2"), ("a.json", "{\"replicas\": 2}")] {
        let warning = format!("{name}: line 1 does not set var.replicas; only a .tfvars file does");
        assert_eq!(replicas(&[MAIN, (name, text)]), Ok((2, warning)));
    }
    let error = replicas(&[MAIN, ("terragrunt.hcl", "inputs = {\nreplicas = 1\n}")]).unwrap_err();
    assert!(error.contains("a Terragrunt file is not read"), "{error}");
}

#[test]
fn described_replicas_override_the_declared_number() {
    let heading = "Topic: a PartitionCount: 1 ReplicationFactor: 2";
    let described = format!("{heading}\nTopic: a Partition: 0 Leader: 1 Replicas: 1,2 Isr: 1,2");
    assert_eq!(replicas(&[MAIN, ("a.txt", &described)]), Ok((2, String::new())));
}

#[test]
fn a_flag_that_hides_another_topics_weakness_gets_a_warning() {
    let warnings = |value, topic| {
        let flags = Flags { topic, values: [(Key::Replicas, value)].into(), ..Flags::default() };
        Vec::from_iter(planned(&[TERRAFORM], &flags).unwrap().warnings).join("\n")
    };
    assert!(warnings("3", None).starts_with("--replication.factor hides the less safe values"));
    assert_eq!([warnings("2", None), warnings("3", Some("logs"))], ["", ""]);
}
