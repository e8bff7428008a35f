// The load of peer_cometbft.py: transactions for the key-value store, each sent when it is due, whatever became of
// those before it. It reads a plan from its input; its output is a line when the window opens, and then a report.
//
// Nodes take turns to be given a transaction, and only the node that was given it says that it is committed. It tells of
// each block when that is executed and stored; the block itself is then fetched. An event with a whole block in it costs
// the node some fifty times as much as the same block on request, and the transactions would wait for that.
package main

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"time"

	"github.com/gorilla/websocket"
)

const (
	// A transaction begins with its number and "=": this many bytes, a multiple of three, which base64 keeps apart.
	headBytes = 12
	headText  = headBytes / 3 * 4
	// What a node has no room for is sent again after this time.
	retryAfter  = 50 * time.Millisecond
	startWithin = 30 * time.Second
)

type plan struct {
	Nodes     []string  `json:"nodes"`
	MomentsS  []float64 `json:"moments_s"`
	SizeBytes int       `json:"size_bytes"`
	LimitS    float64   `json:"limit_s"`
	// Optional: the transactions in base64, each beginning with its number, in place of the key-value store's.
	Transactions []string `json:"transactions"`
}

// Seconds since the opening of the window. A transaction that was not seen committed has the moment 0.
type report struct {
	SentS      []float64 `json:"sent_s"`
	CommittedS []float64 `json:"committed_s"`
	BlocksS    []float64 `json:"blocks_s"`
}

type answer struct {
	ID    int             `json:"id"`
	Error json.RawMessage `json:"error"`
}

// The event that tells of a block, or the block itself.
type blockAnswer struct {
	answer
	Result struct {
		Data struct {
			Value struct {
				Height string `json:"height"`
				NumTxs string `json:"num_txs"`
			} `json:"value"`
		} `json:"data"`
		Block struct {
			Data struct {
				Txs []string `json:"txs"`
			} `json:"data"`
		} `json:"block"`
	} `json:"result"`
}

// What one node told, and when that was known here: that there is a block, or the numbers of its transactions.
type news struct {
	node    int
	at      time.Time
	isBlock bool
	numbers []int
}

func main() {
	var work plan
	check(json.NewDecoder(os.Stdin).Decode(&work))
	check(json.NewEncoder(os.Stdout).Encode(run(work)))
}

func run(work plan) report {
	count := len(work.MomentsS)
	requests := make([][]byte, count)
	for number := range requests {
		var text string
		if work.Transactions != nil {
			text = work.Transactions[number]
		} else {
			text = transaction(number, work.SizeBytes)
		}
		requests[number] = request(number, "broadcast_tx_sync", "tx", text)
	}
	queues := make([]chan int, len(work.Nodes))
	blocks := make(chan news, 1024)
	for node, address := range work.Nodes {
		// Two sessions, so that no event waits behind answers.
		queues[node] = make(chan int, count)
		session := connect(address)
		go send(session, requests, queues[node])
		go retry(session, queues[node])
		events := connect(address)
		go listen(events, node, blocks)
	}
	wait(blocks, len(work.Nodes))
	fmt.Println("open")
	result := report{make([]float64, count), make([]float64, count), []float64{}}
	opened := time.Now().Add(100 * time.Millisecond)
	all := make(chan struct{})
	go func() {
		for number, moment := range work.MomentsS {
			time.Sleep(time.Until(opened.Add(seconds(moment))))
			result.SentS[number] = time.Since(opened).Seconds()
			queues[number%len(queues)] <- number
		}
		close(all)
	}()
	over := time.After(time.Until(opened.Add(seconds(work.MomentsS[count-1] + work.LimitS))))
	for open := count; open > 0; {
		select {
		case found := <-blocks:
			at := found.at.Sub(opened).Seconds()
			if found.isBlock && found.node == 0 && at >= 0 {
				result.BlocksS = append(result.BlocksS, at)
			}
			for _, number := range found.numbers {
				if number%len(queues) == found.node && result.CommittedS[number] == 0 {
					result.CommittedS[number] = at
					open--
				}
			}
		case <-over:
			open = 0
		}
	}
	<-all
	return result
}

// Until every node has told of a block.
func wait(blocks <-chan news, nodes int) {
	over := time.After(startWithin)
	for heard := map[int]bool{}; len(heard) < nodes; {
		select {
		case found := <-blocks:
			heard[found.node] = true
		case <-over:
			check(errors.New("the validators make no blocks"))
		}
	}
}

// A key of its own and a value of noise that no database makes smaller.
func transaction(number, sizeBytes int) string {
	noise := make([]byte, sizeBytes)
	rand.New(rand.NewSource(int64(number))).Read(noise)
	text := fmt.Sprintf("%0*d=%s", headBytes-1, number, base64.RawURLEncoding.EncodeToString(noise))
	return base64.StdEncoding.EncodeToString([]byte(text[:sizeBytes]))
}

func request(id int, method, name, value string) []byte {
	data, err := json.Marshal(map[string]any{
		"jsonrpc": "2.0", "id": id, "method": method, "params": map[string]string{name: value},
	})
	check(err)
	return data
}

func connect(address string) *websocket.Conn {
	for began := time.Now(); ; time.Sleep(retryAfter) {
		session, _, err := websocket.DefaultDialer.Dial("ws://"+address+"/websocket", nil)
		if err == nil {
			return session
		}
		if time.Since(began) > startWithin {
			check(err)
		}
	}
}

func send(session *websocket.Conn, requests [][]byte, queue <-chan int) {
	for number := range queue {
		check(session.WriteMessage(websocket.TextMessage, requests[number]))
	}
}

func retry(session *websocket.Conn, queue chan<- int) {
	for {
		var heard answer
		check(session.ReadJSON(&heard))
		if heard.Error != nil {
			time.AfterFunc(retryAfter, func() { queue <- heard.ID })
		}
	}
}

func listen(session *websocket.Conn, node int, blocks chan<- news) {
	const subscription, fetched = 1, 2
	ask := func(id int, method, name, value string) {
		check(session.WriteMessage(websocket.TextMessage, request(id, method, name, value)))
	}
	ask(subscription, "subscribe", "query", "tm.event='NewBlockEvents'")
	for {
		var heard blockAnswer
		check(session.ReadJSON(&heard))
		if heard.Error != nil {
			check(fmt.Errorf("a node tells no more of its blocks: %s", heard.Error))
		}
		if heard.ID == fetched {
			numbers := numbersIn(heard.Result.Block.Data.Txs)
			blocks <- news{node: node, at: time.Now(), numbers: numbers}
		} else if event := heard.Result.Data.Value; event.Height != "" {
			if event.NumTxs != "0" {
				ask(fetched, "block", "height", event.Height)
			}
			blocks <- news{node: node, at: time.Now(), isBlock: true}
		}
	}
}

func numbersIn(transactions []string) []int {
	numbers := make([]int, len(transactions))
	for i, text := range transactions {
		head, err := base64.StdEncoding.DecodeString(text[:headText])
		check(err)
		numbers[i], err = strconv.Atoi(string(head[:headBytes-1]))
		check(err)
	}
	return numbers
}

func seconds(number float64) time.Duration {
	return time.Duration(number * float64(time.Second))
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "cometbft load:", err)
		os.Exit(1)
	}
}
