"""Promotion: let one stack deploy the images that another stack runs.

    core/release.py   describes a stack's images and commits, and whether it is fit for promotion
    core/copies.py    authorizes the copy of a local image, and chooses the nodes that can make it
    routes.py         has one of these nodes make it (agent/images/promotion.py)

A *copy* is only a retention tag in the target's repository and namespace, as a build leaves one.
So the deploy that follows is an ordinary deploy, and nothing later depends on the source.
"""
