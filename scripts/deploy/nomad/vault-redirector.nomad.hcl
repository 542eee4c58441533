# Redirectors on separate hosts, behind a TCP load balancer. docs/fleet.md says what the hosts need,
# and how to store and rotate the certificate.
#
# The ACL that lets `nobody` enter Nomad's data_dir survives the chown that HashiCorp's package runs
# at each upgrade, but a later `chmod 700` disables it. setfacl is in the package acl.

variable "vault_seed" {
  description = "A name for all Vault nodes, or a load balancer before them. Not the redirectors' own."
  default     = "https://vault-nodes.example.com:8200"
}

# Without a default, so that Nomad refuses the job until you give one.
variable "cluster_id" {
  description = "The Cluster ID that `vault status` shows. No other cluster gets a client."
  type        = string
}

variable "binary" {
  description = "The program's path on every host. Changing it starts a rolling update."
  default     = "/usr/bin/vault-redirector"
}

# Never reuse a number: running replicas would load its new files at once, without a rollout.
# Nomad's health checks pass a certificate that clients reject, so run --check-replacement first.
variable "certificate" {
  description = "Selects the items chain_N and key_N of the job's Nomad variable."
  default     = "1"
}

variable "drain_delay" {
  description = "Seconds until the load balancer stops using an unhealthy target. This suits an NLB."
  type        = number
  default     = 60
}

# The default suits an NLB.
variable "min_healthy_time" {
  description = "Longer than the load balancer takes to use a target that has become healthy."
  default     = "60s"
}

locals {
  shutdown_timeout = 20
}

job "vault-redirector" {
  group "redirector" {
    count = 3

    constraint {
      distinct_hosts = true
    }

    update {
      max_parallel     = 1
      min_healthy_time = var.min_healthy_time
      auto_revert      = true
    }

    # The same for `nomad node drain`.
    migrate {
      max_parallel     = 1
      min_healthy_time = var.min_healthy_time
    }

    restart {
      attempts = 3
      interval = "5m"
      delay    = "2s"
      mode     = "fail" # Then Nomad reschedules the replica.
    }

    # Static ports, so that the load balancer needs no service discovery.
    network {
      port "https" { static = 8080 }
      port "health" { static = 8081 }
      port "admin" { static = 9090 }
    }

    service {
      name     = "vault-redirector"
      provider = "nomad"
      port     = "https"

      check {
        name     = "ready"
        type     = "http"
        port     = "health"
        path     = "/vault-redirector-health"
        interval = "2s"
        timeout  = "2s"
      }
    }

    task "redirector" {
      driver = "raw_exec"
      user   = "nobody"

      # Nomad silently caps this at the client's max_kill_timeout, which is 30s by default.
      kill_timeout = "${var.drain_delay + local.shutdown_timeout + 5}s"
      kill_signal  = "SIGTERM"

      config {
        command = var.binary
        args = [
          "--verbose",
          "--vault-seed=${var.vault_seed}",
          "--cluster-id=${var.cluster_id}",
          # The state survives a restart of the task, but not its replacement.
          "--state-file=${NOMAD_TASK_DIR}/state.json",
          "--vault-cacert=${NOMAD_SECRETS_DIR}/ca.pem",
          "--cert-path=${NOMAD_SECRETS_DIR}/chain.pem",
          "--key-path=${NOMAD_SECRETS_DIR}/key.pem",
          "--bind=${NOMAD_IP_https}",
          "--port=${NOMAD_PORT_https}",
          "--health-listen=${NOMAD_ADDR_health}",
          "--admin=${NOMAD_ADDR_admin}",
          "--admin-allow-remote",
          "--drain-delay=${var.drain_delay}",
          "--shutdown-timeout=${local.shutdown_timeout}",
          "--workers=2", # The default is one for each CPU of the host.
        ]
      }

      service {
        name     = "vault-redirector-metrics"
        provider = "nomad"
        port     = "admin"

        # Only liveness restarts a replica: readiness also fails while Vault is sealed.
        check {
          name     = "live"
          type     = "http"
          path     = "/livez"
          interval = "5s"
          timeout  = "5s"

          check_restart {
            limit = 3
            grace = "30s"
          }
        }
      }

      dynamic "template" {
        for_each = {
          "ca.pem"    = "ca"
          "chain.pem" = "chain_${var.certificate}"
          "key.pem"   = "key_${var.certificate}"
        }

        content {
          destination          = "secrets/${template.key}"
          data                 = "{{ with nomadVar \"nomad/jobs/vault-redirector\" }}{{ .${template.value} }}{{ end }}"
          error_on_missing_key = true
          perms                = "400"
          uid                  = 65534 # nobody

          # The default would restart all replicas at once. They reload changed files by themselves.
          change_mode = "noop"
        }
      }

      resources {
        cpu    = 500
        memory = 512
      }
    }
  }
}
