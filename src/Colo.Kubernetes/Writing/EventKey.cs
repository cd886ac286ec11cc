using k8s.Models;

namespace Colo.Kubernetes;

/// <summary>The identity of an Event. Equality ignores the time, so that repetitions are counted in one Event.</summary>
internal sealed record EventKey(V1ObjectReference Involved, EventType Type, string Reason, string Message, DateTimeOffset At)
{
    /// <summary>The limit of the Kubernetes API.</summary>
    private const int MaxMessage = 1024;

    public ObjectKey About => new(Involved.NamespaceProperty ?? string.Empty, Involved.Name);

    /// <summary>Events live in their object's namespace. Events of cluster-wide objects live in "default".</summary>
    public string Namespace => string.IsNullOrEmpty(Involved.NamespaceProperty) ? "default" : Involved.NamespaceProperty;

    public static EventKey Of(V1ObjectReference about, EventType type, string reason, string message, DateTimeOffset at) =>
        new(about, type, reason, message.Length > MaxMessage ? message[..(MaxMessage - 1)] + "…" : message, at);

    public bool Equals(EventKey? other) =>
        other is not null && About == other.About && Involved.Uid == other.Involved.Uid && Involved.Kind == other.Involved.Kind
        && Type == other.Type && Reason == other.Reason && Message == other.Message;

    public override int GetHashCode() => HashCode.Combine(About, Involved.Uid, Type, Reason, Message);
}
