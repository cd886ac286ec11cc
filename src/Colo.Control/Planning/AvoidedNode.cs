namespace Colo.Control;

/// <summary>
/// A node that a VM's disks get only if no better one fits. Copies that it holds move to a better node, unless the VM runs on it.
/// </summary>
/// <param name="Reason">Completes a sentence after "because".</param>
/// <param name="Weight">Positive. The weights of a node add up, and the node with the lower sum is better.</param>
public sealed record AvoidedNode(string Node, string Reason, int Weight = 1);
