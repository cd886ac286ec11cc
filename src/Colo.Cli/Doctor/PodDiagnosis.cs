using Colo.Cli.Output;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Cli.Doctor;

/// <summary>Explains why a pod of the chart does not work.</summary>
internal sealed class PodDiagnosis(InstalledObjects installation, PodAnswers answers)
{
    public const string SetKubeletDirectory = "Set the Helm value csi.kubeletDirectory to the kubelet's --root-dir.";

    /// <summary>After this time without a crash, the kubelet also resets its back-off.</summary>
    private static readonly TimeSpan RecentCrash = TimeSpan.FromMinutes(10);

    /// <summary>Words of the kubelet, the scheduler, the container runtimes and .NET. The first match applies.</summary>
    private static readonly (string[] Symptoms, string Remedy)[] Remedies =
    [
        (["exec format error", "no match for platform", "no matching manifest", "no image found in"],
            "The image is not built for the node's architecture. Push the release's images with all their architectures."),
        (["ErrImage", "ImagePull", "InvalidImageName"],
            "Push the image to a registry that the node reaches. Check the Helm values image.repository, image.tag and imagePullSecrets."),
        (["OOMKilled"], "Raise the container's memory limit in the Helm values."),
        (["address already in use", "free ports"], "Stop the other program that uses the port, or change the Helm value agent.ports."),
        (["volume \"csi-", "volume \"pods\"", "volume \"plugins\""], SetKubeletDirectory),
        (["volume \"pool-"], "Create or mount the pool's directory on the node, or correct the Helm value agent.pools."),
        (["volume \"tls\"", "volume \"authority\""], "Provide the certificate. Check the operator, cert-manager or tls.agentHostPath."),
        (["not a shared"], "Run `mount --make-rshared /` on the node."),
        (["Insufficient "], "Free resources on the node, or lower the requests in the Helm values."),
    ];

    public static V1ContainerStatus? Crashed(V1Pod pod) =>
        pod.Containers().FirstOrDefault(c => c.State is { Terminated: not null } or { Waiting.Reason: "CrashLoopBackOff" });

    public Finding Of(V1Pod pod) => Explain(pod, $"kubectl -n {pod.Namespace()}") with { Node = pod.Node() };

    private Finding Explain(V1Pod pod, string kubectl)
    {
        if (installation.IsOnDeadNode(pod))
        {
            return NodeChecks.DeadNode.Finding;
        }

        if (Crashed(pod) is { } crashed)
        {
            V1ContainerStateTerminated? end = crashed.State.Terminated ?? crashed.LastState?.Terminated;
            string log = $"{answers.CrashLogs.GetValueOrDefault(pod.Name())?.OrNull}\n{end?.Message}";
            IEnumerable<string> lastWords = Redaction.OfText(log)
                .Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
                .Where(line => !line.StartsWith("at ", StringComparison.Ordinal)).TakeLast(3);
            string crash = $"The container {crashed.Name} exits with code {end?.ExitCode} ({end?.Reason}). {string.Join(' ', lastWords)}";
            return Finding.Problem(crash, RemedyFor(crash) ?? "Read its log.", $"{kubectl} logs {pod.Name()} -c {crashed.Name}");
        }

        if (pod.IsReady())
        {
            V1ContainerStatus? restarted = pod.Containers().FirstOrDefault(
                c => c.LastState?.Terminated is { ExitCode: not 0 } last && DateTime.UtcNow - last.FinishedAt < RecentCrash);
            return restarted?.LastState.Terminated is { } exit
                ? Finding.Warning(
                    $"The container {restarted.Name} exited with code {exit.ExitCode} ({exit.Reason}) at {exit.FinishedAt:u}.",
                    RemedyFor(exit.Reason ?? "") ?? "Read its previous log.",
                    $"{kubectl} logs {pod.Name()} -c {restarted.Name} -p")
                : Finding.Ok("ready");
        }

        V1ContainerStateWaiting? waiting = pod.Containers().Select(c => c.State?.Waiting).FirstOrDefault(w => w?.Message is not null);
        string? cause = pod.Metadata.DeletionTimestamp is not null ? "It is being deleted."
            : waiting is not null ? $"{waiting.Reason}: {waiting.Message}"
            : pod.Status?.Conditions?.FirstOrDefault(c => c is { Type: "PodScheduled", Status: "False" })?.Message
                ?? installation.LastWarning(e => e.InvolvedObject.Uid == pod.Uid() && e.Reason != "MissingClusterDNS");

        // During the back-off, only an Event says why a pull has failed.
        string? pull = waiting?.Reason != "ImagePullBackOff" ? null : installation.LastWarning(
            e => e.InvolvedObject.Uid == pod.Uid() && e.Message?.StartsWith("Failed to pull", StringComparison.Ordinal) == true);
        return Finding.Problem(
            $"The pod is not ready. {pull ?? cause}",
            RemedyFor($"{cause} {pull}") ?? "If it is starting, wait. Otherwise see the node's other problems, and the pod's log.",
            $"{kubectl} describe pod {pod.Name()}");
    }

    private static string? RemedyFor(string text) =>
        Array.Find(Remedies, known => known.Symptoms.Any(s => text.Contains(s, StringComparison.OrdinalIgnoreCase))).Remedy;
}
