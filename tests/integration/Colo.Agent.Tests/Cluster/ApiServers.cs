using Colo.Testing.Kube;

namespace Colo.Agent.Tests.Cluster;

/// <summary>The tests of a collection run one at a time, so each may stop or freeze its API server for a while.</summary>
[CollectionDefinition]
public sealed class FirstApiServer : ICollectionFixture<KubeApiServerFixture>;

/// <summary>With a single collection, its tests would end long after the others.</summary>
[CollectionDefinition]
public sealed class SecondApiServer : ICollectionFixture<KubeApiServerFixture>;
