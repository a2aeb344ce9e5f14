variable "topics" {
  type    = map(object({ replicas = optional(number, 2) }))
  default = { orders = {}, audit = { replicas = 3 } }
}

locals {
  shared = { "flush.messages" = 1, "retention.ms" = data.other.retention }
}

resource "kafka_topic" "all" {
  for_each           = var.topics
  name               = "shop.${each.key}"
  replication_factor = each.value.replicas
  config             = merge(local.shared, { "min.insync.replicas" = each.value.replicas - 1 })
}

resource "aiven_kafka_topic" "logs" {
  topic_name  = "logs"
  replication = 2
  config {
    unclean_leader_election_enable = true
  }
}
