resource "aws_msk_cluster" "k" {
  kafka_version = "4.1.x"
  storage_mode = "TIERED"
  broker_node_group_info { client_subnets = var.a }
}
