/**
 * Charges an invoice once, and holds leases, at a billingd cluster. Start at {@link Client}.
 *
 * <p>Amounts are in the currency's minor unit, such as cents. No value is null unless its comment
 * says so.
 */
package billingd;
