# Tables for Terraform and OpenTofu. Add one of the provider blocks in docs/aws/terraform.md.

# A table with an index, a stream, time to live, point-in-time recovery and a replica.
resource "aws_dynamodb_table" "songs" {
  name             = "songs"
  billing_mode     = "PAY_PER_REQUEST"
  hash_key         = "title"
  stream_enabled   = true
  stream_view_type = "NEW_AND_OLD_IMAGES"
  tags             = { team = "music" }

  attribute {
    name = "title"
    type = "S"
  }
  attribute {
    name = "artist"
    type = "S"
  }
  global_secondary_index {
    name            = "by_artist"
    projection_type = "ALL"
    key_schema {
      attribute_name = "artist"
      key_type       = "HASH"
    }
  }
  ttl {
    attribute_name = "expires_at"
    enabled        = true
  }
  point_in_time_recovery {
    enabled = true
  }
  lifecycle {
    ignore_changes = [replica]
  }
}

resource "aws_dynamodb_table_replica" "west" {
  region           = "us-west-1"
  global_table_arn = aws_dynamodb_table.songs.arn
  tags             = { team = "music-west" }
}

# A table that is encrypted with a KMS key. The two data sources only show how to look up existing keys.
resource "aws_kms_key" "payments" {
  description             = "Encrypts the payments table"
  deletion_window_in_days = 7
}

resource "aws_kms_alias" "payments" {
  name          = "alias/payments"
  target_key_id = aws_kms_key.payments.key_id
}

data "aws_kms_key" "by_alias" {
  key_id = aws_kms_alias.payments.arn
}

data "aws_kms_alias" "dynamodb" {
  name = "alias/aws/dynamodb"
}

resource "aws_dynamodb_table" "payments" {
  name         = "payments"
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "id"

  attribute {
    name = "id"
    type = "S"
  }
  server_side_encryption {
    enabled     = true
    kms_key_arn = aws_kms_key.payments.arn
  }
}

# A table and its index with auto scaling, which changes the capacity, so the provider must ignore it.
resource "aws_dynamodb_table" "orders" {
  name           = "orders"
  hash_key       = "id"
  read_capacity  = 1
  write_capacity = 1

  attribute {
    name = "id"
    type = "S"
  }
  attribute {
    name = "customer"
    type = "S"
  }
  global_secondary_index {
    name            = "by_customer"
    projection_type = "ALL"
    read_capacity   = 1
    write_capacity  = 1
    key_schema {
      attribute_name = "customer"
      key_type       = "HASH"
    }
  }
  lifecycle {
    ignore_changes = [read_capacity, write_capacity, global_secondary_index]
  }
}

locals {
  scaled = {
    table_reads  = { kind = "Read", type = "table", path = "" }
    table_writes = { kind = "Write", type = "table", path = "" }
    index_reads  = { kind = "Read", type = "index", path = "/index/by_customer" }
    index_writes = { kind = "Write", type = "index", path = "/index/by_customer" }
  }
}

resource "aws_appautoscaling_target" "orders" {
  for_each           = local.scaled
  service_namespace  = "dynamodb"
  resource_id        = "table/${aws_dynamodb_table.orders.name}${each.value.path}"
  scalable_dimension = "dynamodb:${each.value.type}:${each.value.kind}CapacityUnits"
  min_capacity       = 5
  max_capacity       = 100
  tags               = { team = "sales" }
}

resource "aws_appautoscaling_policy" "orders" {
  for_each           = local.scaled
  name               = each.key
  policy_type        = "TargetTrackingScaling"
  service_namespace  = "dynamodb"
  resource_id        = aws_appautoscaling_target.orders[each.key].resource_id
  scalable_dimension = aws_appautoscaling_target.orders[each.key].scalable_dimension

  target_tracking_scaling_policy_configuration {
    target_value = 70
    predefined_metric_specification {
      predefined_metric_type = "DynamoDB${each.value.kind}CapacityUtilization"
    }
  }
}

resource "aws_dynamodb_contributor_insights" "orders" {
  table_name = aws_dynamodb_table.orders.name
}
