namespace Colo.Crd.Tests;

// These tests run on a current API server, and on the old one that the other integration tests use.

public sealed class InstallOnOldestTests(OldestKubernetes crd) : InstallTests(crd);

public sealed class InstallOnCurrentTests(CurrentKubernetes crd) : InstallTests(crd);

public sealed class ValidManifestOnOldestTests(OldestKubernetes crd) : ValidManifestTests(crd);

public sealed class ValidManifestOnCurrentTests(CurrentKubernetes crd) : ValidManifestTests(crd);

public sealed class InvalidManifestOnOldestTests(OldestKubernetes crd) : InvalidManifestTests(crd);

public sealed class InvalidManifestOnCurrentTests(CurrentKubernetes crd) : InvalidManifestTests(crd);

public sealed class ChangeOnOldestTests(OldestKubernetes crd) : ChangeTests(crd);

public sealed class ChangeOnCurrentTests(CurrentKubernetes crd) : ChangeTests(crd);

public sealed class StatusOnOldestTests(OldestKubernetes crd) : StatusTests(crd);

public sealed class StatusOnCurrentTests(CurrentKubernetes crd) : StatusTests(crd);

public sealed class ServerSideApplyOnOldestTests(OldestKubernetes crd) : ServerSideApplyTests(crd);

public sealed class ServerSideApplyOnCurrentTests(CurrentKubernetes crd) : ServerSideApplyTests(crd);
