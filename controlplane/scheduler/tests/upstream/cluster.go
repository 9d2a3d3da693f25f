package main

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Cluster is all that the scheduler looks at.
type Cluster struct {
	Nodes        []*corev1.Node                  `json:"nodes,omitempty"`
	Pods         []*corev1.Pod                   `json:"pods,omitempty"`
	Namespaces   []*corev1.Namespace             `json:"namespaces,omitempty"`
	Services     []*corev1.Service               `json:"services,omitempty"`
	ReplicaSets  []*appsv1.ReplicaSet            `json:"replicaSets,omitempty"`
	StatefulSets []*appsv1.StatefulSet           `json:"statefulSets,omitempty"`
	Controllers  []*corev1.ReplicationController `json:"replicationControllers,omitempty"`
	Claims       []*corev1.PersistentVolumeClaim `json:"claims,omitempty"`
	Volumes      []*corev1.PersistentVolume      `json:"volumes,omitempty"`
	Classes      []*storagev1.StorageClass       `json:"classes,omitempty"`
	Budgets      []*policyv1.PodDisruptionBudget `json:"budgets,omitempty"`
	Drivers      []*storagev1.CSIDriver          `json:"drivers,omitempty"`
	CSINodes     []*storagev1.CSINode            `json:"csiNodes,omitempty"`
	Capacities   []*storagev1.CSIStorageCapacity `json:"capacities,omitempty"`
	Attachments  []*storagev1.VolumeAttachment   `json:"attachments,omitempty"`
}

// objects are those that the scheduler reads from the API while it decides.
func (c *Cluster) objects() []runtime.Object {
	var all []runtime.Object
	all = appendAll(all, c.Nodes)
	all = appendAll(all, c.Namespaces)
	all = appendAll(all, c.Services)
	all = appendAll(all, c.ReplicaSets)
	all = appendAll(all, c.StatefulSets)
	all = appendAll(all, c.Controllers)
	all = appendAll(all, c.Claims)
	all = appendAll(all, c.Volumes)
	all = appendAll(all, c.Classes)
	all = appendAll(all, c.Drivers)
	all = appendAll(all, c.CSINodes)
	all = appendAll(all, c.Capacities)
	all = appendAll(all, c.Attachments)
	return appendAll(all, c.Budgets)
}

func appendAll[T runtime.Object](all []runtime.Object, more []T) []runtime.Object {
	for _, object := range more {
		all = append(all, object)
	}
	return all
}

// assigned are the pods that take something from a node that exists.
func (c *Cluster) assigned() []*corev1.Pod {
	exists := map[string]bool{}
	for _, node := range c.Nodes {
		exists[node.Name] = true
	}
	var assigned []*corev1.Pod
	for _, pod := range c.Pods {
		ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if exists[pod.Spec.NodeName] && !ended {
			assigned = append(assigned, pod)
		}
	}
	return assigned
}
