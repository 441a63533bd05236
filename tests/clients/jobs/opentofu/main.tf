terraform {
  required_providers {
    # conda-forge installs kreuzwerker's provider under this address.
    docker = { source = "hashicorp/docker" }
  }
}

variable "image" {}
variable "web_server" {}
variable "page" {}

resource "docker_image" "base" {
  name         = var.image
  keep_locally = true
}

resource "docker_image" "built" {
  name = "built:1"
  build {
    context = "context"
  }
  depends_on = [docker_image.base]
}

resource "docker_network" "front" {
  name = "front"
  ipam_config {
    subnet  = "172.27.0.0/24"
    gateway = "172.27.0.1" # as with Docker 29, each plan replaces a network without it
  }
}

resource "docker_volume" "data" {
  name = "data"
}

resource "docker_container" "web" {
  name    = "web"
  image   = docker_image.built.image_id
  command = ["sh", "-c", var.web_server]
  restart = "unless-stopped"
  networks_advanced {
    name = docker_network.front.name
  }
  ports {
    internal = 80
    external = 8083
  }
  volumes {
    volume_name    = docker_volume.data.name
    container_path = "/data"
  }
  upload {
    file    = "/tmp/page"
    content = var.page
  }
}

resource "docker_network" "back" {
  name   = "back"
  driver = "overlay"
}

resource "docker_secret" "password" {
  name = "password"
  data = base64encode("secret")
}

resource "docker_config" "page" {
  name = "page-${var.page}"
  data = base64encode(var.page)
  lifecycle {
    create_before_destroy = true
  }
}

resource "docker_service" "api" {
  name = "api"
  task_spec {
    container_spec {
      image   = docker_image.base.repo_digest
      command = ["sh", "-c", var.web_server]
      secrets {
        secret_id   = docker_secret.password.id
        secret_name = docker_secret.password.name
        file_name   = "password"
      }
      configs {
        config_id   = docker_config.page.id
        config_name = docker_config.page.name
        file_name   = "/tmp/page"
      }
    }
    networks_advanced {
      id = docker_network.back.id
    }
  }
  endpoint_spec {
    ports {
      target_port    = 80
      published_port = 8084
    }
  }
  converge_config {
    delay = "1s"
  }
}
