using Colo.Contracts;
using Colo.Operator.Volumes.Adoption;

namespace Colo.Operator.Tests;

public sealed class AdoptionPlannerTests
{
    [Fact]
    public void The_volume_of_a_claim_adopts_by_name_only_if_one_former_volume_has_that_name()
    {
        AdoptionInput input = new(Volume(), ["old"]) { IsOfFormerClaim = true };

        AdoptionPlanner.Plan(input).ShouldBe(new AdoptionPlan.Adopt("old"));
        AdoptionPlanner.Plan(input with { ReportedUids = ["old", "older"] }).ShouldBeOfType<AdoptionPlan.Wait>();
        AdoptionPlanner.Plan(input with { ReportedUids = [] }).ShouldBeOfType<AdoptionPlan.Wait>();
    }

    [Fact]
    public void A_wrong_UID_gives_no_copies() =>
        AdoptionPlanner.Plan(new(Volume("guessed"), ["old"])).ShouldBeOfType<AdoptionPlan.Wait>();

    [Theory]
    [InlineData("old")]
    [InlineData(VolumeIdentity.None)]
    public void An_edit_of_the_annotation_does_not_replace_the_volumes_own_data(string edited) =>
        AdoptionPlanner.Plan(new(Volume(edited), ["old", "own"])).ShouldBeOfType<AdoptionPlan.Proceed>();

    [Fact]
    public void A_restored_status_does_not_prevent_the_adoption()
    {
        ReplicatedVolume volume = Volume("old") with { Status = new() { RecordRevision = 9 } };

        AdoptionPlanner.IsSettled(volume).ShouldBeFalse();
        AdoptionPlanner.Plan(new(volume, ["old"])).ShouldBe(new AdoptionPlan.Adopt("old"));
    }

    [Fact]
    public void A_renamed_manifest_of_a_living_volume_is_a_new_volume() =>
        AdoptionPlanner.Plan(new(Volume("living"), []) { IsFromTemplate = true }).ShouldBeOfType<AdoptionPlan.StartEmpty>();

    private static ReplicatedVolume Volume(string? requested = null) => new()
    {
        Metadata = new()
        {
            Name = "v",
            Uid = "own",
            Annotations = requested is null
                ? null
                : new Dictionary<string, string>(StringComparer.Ordinal) { [VolumeIdentity.Annotation] = requested },
        },
        Spec = new() { Size = new(16 << 20) },
    };
}
