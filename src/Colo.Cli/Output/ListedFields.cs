namespace Colo.Cli.Output;

/// <summary>
/// The fields whose text a report copies: names, states, times, amounts and messages. A new field stays out until it is listed here.
/// Never list one that holds a user's free text, or a copy of another object.
/// </summary>
internal static class ListedFields
{
    private static readonly HashSet<string> Own = Words("""
        access address addresses adoptedUid backup backupTarget bridge bufferedBytes bytesRemaining checkpointInterval checksum className
        completedAt consistency creationTime cron currentPrimary currentSecondary deleteOrphans device differentBytes done duration ended
        error estimatedFinish failure fallback fault finalizer firmware format freeze generationID group hangTimeout heartbeatTimeout id
        inUse incomplete interface interval lastCompleted lastPause lastScheduleTime lastSeen lastSuccessTime lastTime leader limit mac
        machineType maxSize medium misdatedUntil mode model nbd networkAttachmentDefinition nextScheduleTime nextSecondary node nodes
        observedPrimaryNode onFull outcome pause policy pool primaryNode pvc quiesce ranges recordContent recordId recoveryPoint reference
        remaining replaceAfter request requestedAt revert role secondaryNode secondaryState secondaryUri selector serviceType shutdownTime
        firmwareVolume generationId guestOS uuid
        appliedTime backupTime exclude maxAge namespaces nextTime oldestTime provenTime snapshots workload
        antiAffinityGroup onPowerOff repairedBytes startTimeout
        shutdownTimeout size sizeLimit snapshot source sourceUid specChangeTime stage started state step storagePool target targetPrimary
        tcp time timeZone timeout trunk unix uri url used verb version vm volume
        """);

    private static readonly HashSet<string> Kubernetes = Words("""
        accessModes acquireTime action add apiGroup apiVersion architecture args bootID cidr clusterIP clusterIPs command component
        containerID containerRuntimeVersion cpu creationTimestamp deletionTimestamp dnsPolicy driver drop effect eventTime except
        fieldPath finalizers finishedAt firstTimestamp fsGroupPolicy fsType generateName holderIdentity host hostIP image imageID
        imagePullPolicy ip ipFamilies kernelVersion key kind kubeletVersion lastHeartbeatTime lastObservedTime lastProbeTime lastTimestamp
        lastTransitionTime lastUpdateTime maxSurge maxUnavailable memory message minAvailable mountOptions mountPath mountPropagation name
        namespace nodeID nodeName operatingSystem operator osImage path persistentVolumeReclaimPolicy phase podCIDR podCIDRs podIP
        policyTypes port priorityClassName protocol provisioner qosClass reason reclaimPolicy renewTime reportingComponent
        reportingInstance resourceVersion restartPolicy schedulerName scheme secretName serviceAccountName startTime startedAt status
        storage storageClassName subPath targetPort timeAdded topologyKey topologyKeys type uid values volumeBindingMode volumeHandle
        volumeLifecycleModes volumeMode volumeName
        """);

    /// <summary>Kubernetes limits the values of these maps to labels or amounts.</summary>
    private static readonly HashSet<string> Maps = Words("labels matchLabels nodeSelector selector capacity allocatable limits requests");

    /// <summary>A Standby maps names to names.</summary>
    private static readonly HashSet<string> NameMaps = Words("bridges networkAttachmentDefinitions secrets storageClasses storagePools");

    private static readonly HashSet<string> Annotations =
    [
        .. Words("""
            access-modes agent-instance agent-stopping agent-storage allow-drain allow-drain-until before-revert bound-through
            check-backup checkpoint claim consistency data-uid failover filesystem given-name group-ids grpc-address keep-backup mac-seed
            backup-repository demoted-in-round hand-over ignore-promotion importing promotion promotion-target standby-definition
            standby-request unchecked
            ran-before-revert replaced-keeper replication-address replication-network restoring resync revert revert-plan reverting-to
            site-request snapshot-id storage-class switchover trust unconfirmed-volumes verify version vm-disk vm-request vmi volume-mode
            """).Select(name => "colo.dev/" + name),
        .. Words("""
            csi.volume.kubernetes.io/nodeid deployment.kubernetes.io/revision meta.helm.sh/release-name meta.helm.sh/release-namespace
            pv.kubernetes.io/bind-completed pv.kubernetes.io/bound-by-controller pv.kubernetes.io/provisioned-by
            storageclass.kubernetes.io/is-default-class volume.kubernetes.io/selected-node volume.kubernetes.io/storage-provisioner
            """),
    ];

    /// <param name="parent">The name of the object that has the field.</param>
    public static bool Has(string parent, string field) => parent switch
    {
        "annotations" => Annotations.Contains(field.Replace(".requested-at", "", StringComparison.Ordinal)),

        // A StorageClass names the fields of a volume by their paths.
        "parameters" => Own.Contains(field.Split('.')[^1]),
        _ => Maps.Contains(parent) || NameMaps.Contains(parent) || Own.Contains(field) || Kubernetes.Contains(field),
    };

    private static HashSet<string> Words(string text) => [.. text.Split([' ', '\n'])];
}
