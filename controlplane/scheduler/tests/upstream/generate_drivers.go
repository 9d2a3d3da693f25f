package main

import (
	"fmt"
	"math/rand/v2"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
)

// Each driver has a class of the same name.
var drivers = []string{"disks", "shares"}

// generateVolumes makes a cluster with CSI drivers in which only volumes decide where a pod goes.
func generateVolumes(seed uint64) (*Cluster, []*corev1.Pod) {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	cluster := &Cluster{}
	for i := range 2 + d.IntN(3) {
		name := fmt.Sprintf("n%d", i)
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{hostname: name, zone: pick(d, "east", "west")}}}
		node.Status.Allocatable = corev1.ResourceList{corev1.ResourcePods: quantity("110")}
		cluster.Nodes = append(cluster.Nodes, node)
		d.csiNode(name, cluster)
	}
	for _, name := range drivers {
		d.driver(name, cluster)
	}
	for i := range d.IntN(5) {
		cluster.Volumes = append(cluster.Volumes, d.csiVolume(fmt.Sprintf("v%d", i), cluster))
	}
	for i := range 3 + d.IntN(4) {
		d.csiClaim(fmt.Sprintf("c%d", i), cluster)
	}
	// No pod names another pod's ephemeral claim, for which Kubernetes does not enforce ReadWriteOncePod.
	shared := slices.Clone(cluster.Claims)
	for i := range d.IntN(5) {
		pod := d.podWithClaims(fmt.Sprintf("p%d", i), shared, cluster)
		pod.Spec.NodeName = pick(d, cluster.Nodes...).Name
		pod.Status.StartTime = &metav1.Time{Time: epoch.AddDate(0, 0, i)}
		if canRun(pod, cluster) {
			cluster.Pods = append(cluster.Pods, pod)
		}
	}
	var pods []*corev1.Pod
	for i := range asked {
		pods = append(pods, d.podWithClaims(fmt.Sprintf("new%d", i), shared, cluster))
	}
	d.attachments(cluster)
	return cluster, pods
}

// canRun says whether each claim with ReadWriteOncePod would still be used at most once.
func canRun(pod *corev1.Pod, cluster *Cluster) bool {
	uses := map[string]int{}
	for _, one := range append(slices.Clone(cluster.Pods), pod) {
		for _, volume := range one.Spec.Volumes {
			if source := volume.PersistentVolumeClaim; source != nil {
				uses[source.ClaimName]++
			}
		}
	}
	return !slices.ContainsFunc(cluster.Claims, func(claim *corev1.PersistentVolumeClaim) bool {
		return claim.Spec.AccessModes[0] == corev1.ReadWriteOncePod && uses[claim.Name] > 1
	})
}

func (d dice) csiNode(name string, cluster *Cluster) {
	node := &storagev1.CSINode{ObjectMeta: metav1.ObjectMeta{Name: name}}
	for _, driver := range drivers {
		installed := storagev1.CSINodeDriver{Name: driver, NodeID: name}
		if d.chance(60) {
			installed.Allocatable = &storagev1.VolumeNodeResources{Count: ptr.To(pick[int32](d, 0, 1, 1, 2, 3))}
		}
		if d.chance(85) {
			node.Spec.Drivers = append(node.Spec.Drivers, installed)
		}
	}
	if len(node.Spec.Drivers) > 0 {
		cluster.CSINodes = append(cluster.CSINodes, node)
	}
}

func (d dice) driver(name string, cluster *Cluster) {
	meta := metav1.ObjectMeta{Name: name}
	class := &storagev1.StorageClass{ObjectMeta: meta, Provisioner: name, VolumeBindingMode: ptr.To(storagev1.VolumeBindingWaitForFirstConsumer)}
	cluster.Classes = append(cluster.Classes, class)
	if d.chance(85) {
		// Of two missing drivers, Kubernetes would name one at random.
		isRequired := name == drivers[0] && d.chance(50)
		spec := storagev1.CSIDriverSpec{StorageCapacity: ptr.To(d.chance(75)), PreventPodSchedulingIfMissing: &isRequired}
		cluster.Drivers = append(cluster.Drivers, &storagev1.CSIDriver{ObjectMeta: meta, Spec: spec})
	}
	// Kubernetes picks at random among the capacities that a node can reach, so each node has at most one.
	key, seen := pick(d, hostname, hostname, zone), map[string]bool{}
	for _, node := range cluster.Nodes {
		place := node.Labels[key]
		if seen[place] || d.chance(10) {
			continue
		}
		seen[place] = true
		capacity := &storagev1.CSIStorageCapacity{
			ObjectMeta: metav1.ObjectMeta{Name: name + "-" + place, Namespace: "blue"}, StorageClassName: name,
			Capacity: ptr.To(quantity(pick(d, "0", "2Gi", "7G", "10Gi", "30Gi", "1Ti"))),
		}
		if d.chance(95) {
			capacity.NodeTopology = &metav1.LabelSelector{MatchLabels: map[string]string{key: place}}
		}
		if d.chance(25) {
			capacity.MaximumVolumeSize = ptr.To(quantity(pick(d, "1Gi", "6Gi")))
		}
		cluster.Capacities = append(cluster.Capacities, capacity)
	}
}

func (d dice) csiVolume(name string, cluster *Cluster) *corev1.PersistentVolume {
	volume, driver := d.volume(name, cluster), pick(d, drivers...)
	volume.Spec.StorageClassName = driver
	if d.chance(85) {
		source := &corev1.CSIPersistentVolumeSource{Driver: driver, VolumeHandle: pick(d, name, name, name, "shared")}
		volume.Spec.Local, volume.Spec.CSI = nil, source
	}
	return volume
}

func (d dice) csiClaim(name string, cluster *Cluster) *corev1.PersistentVolumeClaim {
	claim := d.claim(name, cluster)
	cluster.Claims = append(cluster.Claims, claim)
	if claim.Spec.VolumeName != "" {
		if d.chance(8) {
			claim.Status.Phase = corev1.ClaimLost
		}
		return claim
	}
	// Keelstone does not check the capacity again for a volume that is being provisioned, so no node is selected yet.
	claim.Annotations, claim.Spec.StorageClassName = nil, ptr.To(pick(d, drivers...))
	if d.chance(10) {
		claim.Spec.VolumeMode = ptr.To(corev1.PersistentVolumeBlock)
	}
	if d.chance(10) {
		claim.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{zone: "east"}}
	}
	return claim
}

func (d dice) podWithClaims(name string, claims []*corev1.PersistentVolumeClaim, cluster *Cluster) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "blue", UID: types.UID(name)}}
	pod.Spec.Containers = []corev1.Container{{Name: "main"}}
	pod.Spec.Priority, pod.Spec.SchedulerName = ptr.To(pick[int32](d, 0, 0, 10)), corev1.DefaultSchedulerName
	for i := range pick(d, 1, 1, 2, 3) {
		source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pick(d, claims...).Name}}
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: fmt.Sprintf("data%d", i), VolumeSource: source})
	}
	if d.chance(25) {
		source := corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{}}
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: "scratch", VolumeSource: source})
		d.ephemeralClaim(pod, cluster)
	}
	return pod
}

// ephemeralClaim makes the claim of the pod's ephemeral volume. For a new pod, it may be missing or have another owner.
func (d dice) ephemeralClaim(pod *corev1.Pod, cluster *Cluster) {
	isNew := pod.Name[0] == 'n'
	if isNew && d.chance(15) {
		return
	}
	owner := metav1.OwnerReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID, Controller: ptr.To(true)}
	if isNew && d.chance(15) {
		owner.UID = "earlier"
	}
	claim := d.csiClaim(pod.Name+"-scratch", cluster)
	claim.OwnerReferences = []metav1.OwnerReference{owner}
	// Kubernetes ignores the zone label of an ephemeral volume.
	for _, volume := range cluster.Volumes {
		if volume.Name == claim.Spec.VolumeName {
			volume.Labels = nil
		}
	}
}

// attachments attaches volumes without a claim. Kubernetes would count an attached volume twice for a pod that needs it.
func (d dice) attachments(cluster *Cluster) {
	for _, volume := range slices.Clone(cluster.Volumes) {
		if volume.Spec.CSI == nil || d.chance(60) {
			continue
		}
		left := volume.DeepCopy()
		left.Name += "-left"
		left.Spec.CSI.VolumeHandle, left.Spec.ClaimRef, left.Status.Phase = left.Name, nil, corev1.VolumeReleased
		spec := storagev1.VolumeAttachmentSpec{Attacher: left.Spec.CSI.Driver, NodeName: pick(d, cluster.Nodes...).Name}
		spec.Source.PersistentVolumeName = &left.Name
		cluster.Volumes = append(cluster.Volumes, left)
		cluster.Attachments = append(cluster.Attachments, &storagev1.VolumeAttachment{ObjectMeta: metav1.ObjectMeta{Name: left.Name}, Spec: spec})
	}
}
