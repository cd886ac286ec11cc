using System.Text;

namespace Colo.Kubernetes.Tests;

public sealed class ObjectScannerTests
{
    [Theory]
    [InlineData("{'metadata':{'managedFields':[{'a':'}'}],'name':'n'}}", "{'metadata':{'name':'n'}}")]
    [InlineData("{'metadata':{'name':'n','managedFields':[{},{}]},'b':1}", "{'metadata':{'name':'n'},'b':1}")]
    [InlineData("{'metadata':{'labels':{'a':'b'},'managedFields':null}}", "{'metadata':{}}")]
    [InlineData("{ 'a' : [1, 2],\n 'spec' : 'x\\'y\\\\' , 'b' : 'c d' }", "{'a':[1,2],'b':'c d'}")]
    [InlineData("{'a':{'spec':1,'metadata':{'labels':2}},'b':['spec',{'spec':3}]}", null)]
    public void Only_the_omitted_members_are_dropped_wherever_the_stream_is_split(string json, string? kept)
    {
        byte[] input = Encoding.UTF8.GetBytes(json.Replace('\'', '"') + "{}");
        using ObjectScanner scanner = new(1000, ["spec", "metadata.labels"]);
        for (int split = 0; split < json.Length; split++)
        {
            scanner.Reset();
            (scanner.Scan(input.AsSpan(0, split)) + scanner.Scan(input.AsSpan(split))).ShouldBe(json.Length);
            Encoding.UTF8.GetString(scanner.Json).ShouldBe((kept ?? json).Replace('\'', '"'));
        }
    }

    [Fact]
    public void A_large_object_is_not_kept_and_cannot_hide_or_forge_its_identity()
    {
        string padding = new('x', 1 << 20);
        byte[] input = Encoding.UTF8.GetBytes($$"""
            {"metadata": {"labels": {"{{padding}}": "\",\"name\":\"forged"}, "name": "n", "namespace": "s", "resourceVersion": "7",
                          "uid": "u", "ownerReferences": [{"name": "owner", "uid": "owner"}]}, "spec": {"name": "spec"} }
            """);
        using ObjectScanner scanner = new(1000, []);

        long before = GC.GetAllocatedBytesForCurrentThread();
        scanner.Scan(input).ShouldBe(input.Length);
        (GC.GetAllocatedBytesForCurrentThread() - before).ShouldBeLessThan(padding.Length / 2);

        scanner.Excess.ShouldNotBeNull().ShouldContain("1024 KiB");
        k8s.Models.V1ObjectMeta found = scanner.Identity;
        (found.NamespaceProperty, found.Name, found.Uid, found.ResourceVersion).ShouldBe(("s", "n", "u", "7"));
    }
}
