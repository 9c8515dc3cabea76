package billingd;

import java.util.List;

/**
 * All that the provider has for the invoice. billingd ranks the entries.
 *
 * @param found at most 200 entries, in any order. Empty: the provider has nothing
 */
public record AllFound(List<Found> found) implements LookUpAnswer {
    /** Copies the list, and refuses null in it. */
    public AllFound {
        found = List.copyOf(found);
    }
}
