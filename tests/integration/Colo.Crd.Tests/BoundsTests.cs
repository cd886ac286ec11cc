using System.Globalization;
using System.Reflection;
using System.Text.Json.Nodes;
using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Testing.Kube;

namespace Colo.Crd.Tests;

/// <summary>The cases come from the attributes, so a new field is tested without a change here.</summary>
public sealed class BoundsTests(CrdFixture crd)
{
    public static TheoryData<string, string, bool> Edges => [.. SpecField.All.SelectMany(EdgesOf).Distinct()];

    [Theory]
    [MemberData(nameof(Edges))]
    public async Task The_API_server_and_coloctl_accept_a_bound_and_reject_the_value_beyond_it(string path, string json, bool allowed)
    {
        JsonObject volume = Given.Volume("{'size': '1Gi'}");
        string[] names = path.Split('.');
        names[..^1].Aggregate(volume["spec"]!, (section, name) => section[name] = new JsonObject())[names[^1]] = JsonNode.Parse(json);

        KubeAnswer answer = await crd.CreateAsync("default", volume, dryRun: true);
        Exception? error = Record.Exception(() => VolumeManifest.Parse(volume.ToJsonString()));

        (answer.IsSuccess, error is null).ShouldBe((allowed, allowed), $"{answer.Body.ToJsonString()} {error}");
        if (!allowed)
        {
            answer.Causes.ShouldHaveSingleItem().ShouldStartWith($"spec.{path}: ");
            error.ShouldBeOfType<ManifestException>().Errors.ShouldHaveSingleItem().Path.ShouldBe("spec." + path);
        }
    }

    private static IEnumerable<(string, string, bool)> EdgesOf(SpecField field)
    {
        foreach (BoundsAttribute bounds in field.Property.GetCustomAttributes<BoundsAttribute>())
        {
            foreach ((string? bound, int step) in new[] { (bounds.Min, -1), (bounds.Max, 1), (bounds.Zero is null ? null : "0", 0) })
            {
                if (bound is not null && field.TryParse(bound, out object? value, out _))
                {
                    string beyond = Json(value, step);
                    yield return (field.Path, Json(value, 0), true);
                    yield return (field.Path, beyond, bounds.Zero is not null && beyond is "0" or "\"0ms\"");
                }
            }
        }
    }

    private static string Json(object value, int step) => value switch
    {
        Duration duration => $"\"{duration.Value.TotalMilliseconds + step}ms\"",
        ByteQuantity quantity => $"{quantity.Bytes + step}",
        _ => $"{Convert.ToInt64(value, CultureInfo.InvariantCulture) + step}",
    };
}
