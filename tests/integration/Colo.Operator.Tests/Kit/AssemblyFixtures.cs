using Colo.Testing.Kube;

[assembly: AssemblyFixture(typeof(KubeApiServerFixture))]

namespace Colo.Operator.Tests.Kit;

/// <summary>For tests that would disturb the others, because they stop the API server or remove rules from the CRD.</summary>
[CollectionDefinition]
public sealed class SpareApiServer : ICollectionFixture<KubeApiServerFixture>;
