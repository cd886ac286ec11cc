using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;

namespace Colo.Backup.Tests;

/// <summary>A store that returns one repository on each page, and no continuation token.</summary>
public sealed class ListingTests
{
    private static readonly string[] Folders = ["team/a/", "team/a-b/", "team/b/", "team/c/"];

    [Fact]
    public async Task A_listing_without_a_token_is_continued_by_its_last_key()
    {
        (ListBackupsReply reply, HashSet<string> visited) = await ListAsync(honoursStartAfter: true);

        reply.Failure.ShouldBeNull();
        visited.ShouldBe(Folders, ignoreOrder: true);
    }

    [Fact]
    public async Task A_listing_that_cannot_be_continued_fails_with_that_cause()
    {
        (ListBackupsReply reply, _) = await ListAsync(honoursStartAfter: false);

        reply.Failure.ShouldNotBeNull().Message.ShouldContain("cuts off its list");
    }

    private static async Task<(ListBackupsReply Reply, HashSet<string> Visited)> ListAsync(bool honoursStartAfter)
    {
        int port = LoopbackPort.FindFree();
        HashSet<string> visited = new(StringComparer.Ordinal);
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseUrls($"http://127.0.0.1:{port}");
        await using WebApplication store = builder.Build();
        store.Run(context =>
        {
            string prefix = $"{context.Request.Query["prefix"]}";
            string after = honoursStartAfter ? $"{context.Request.Query["start-after"]}" : "";
            lock (visited)
            {
                visited.UnionWith(Folders.Where(folder => prefix.StartsWith(folder, StringComparison.Ordinal)));
            }

            // As in S3, a folder is listed if one of its keys follows start-after.
            string[] left = prefix != "team/"
                ? []
                : [.. Folders.Where(folder => string.CompareOrdinal(folder + "keys/0", after) > 0).Order(StringComparer.Ordinal)];
            string page = left is [var first, ..] ? $"<CommonPrefixes><Prefix>{first}</Prefix></CommonPrefixes>" : "";
            return context.Response.WriteAsync(
                $"<ListBucketResult><IsTruncated>{(left.Length > 1 ? "true" : "false")}</IsTruncated>{page}</ListBucketResult>");
        });
        await store.StartAsync();
        await using TestTarget target = new();
        target.Arguments =
        [
            "--s3-endpoint", $"http://127.0.0.1:{port}", "--s3-bucket", "bucket",
            "--s3-access-key-file", target.Temp.File("key"), "--s3-secret-key-file", target.Temp.File("key"),
        ];
        await File.WriteAllTextAsync(target.Temp.File("key"), "TESTKEY");
        await target.StartAsync();
        return (await target.Api.ListAsync(new() { Prefix = "team" }), visited);
    }
}
