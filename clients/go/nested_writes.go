package skerry

import "context"

// A write that the function of a transaction makes through the client would survive a failure of the transaction, and
// be repeated with each attempt. The function's context tells which attempts a write belongs to.

// attemptKey is the key of the context value that holds the innermost *ReadTx.
type attemptKey struct{}

// checkNestedWrite must be called before a write has any effect.
func (c *Client) checkNestedWrite(ctx context.Context) error {
	innermost, _ := ctx.Value(attemptKey{}).(*ReadTx)
	return c.failRunningAttempts(innermost)
}

// failRunningAttempts fails this client's attempts whose functions are running, and returns their error or nil.
func (c *Client) failRunningAttempts(innermost *ReadTx) (err error) {
	for tx := innermost; tx != nil; tx = tx.parent {
		tx.mu.Lock()
		if tx.transaction.client == c && !tx.isEnded {
			err = invalidArgument("body", "NESTED_WRITE", "the function of a transaction or update wrote through the client "+
				"or a nested transaction, so nothing was written: write through its tx, or after it has returned")
			tx.misuse = err
		}
		tx.mu.Unlock()
	}
	return err
}
